"""Sample configuration files of OpenAIS, corosync 1 and 3, pcs and crmsh."""

from __future__ import annotations

OPENAIS = """
totem {
	version: 2
	secauth: off
	threads: 0
	interface {
		ringnumber: 0
		bindnetaddr: 192.0.2.0
		mcastaddr: 226.94.1.1
		mcastport: 5405
	}
}
logging {
	debug: off
	timestamp: on
	logger {
		ident: AMF
		debug: off
		tags: enter|leave|trace1
	}
}
amf {
	mode: disabled
}
aisexec {
	user: root
	group: root
}
service {
	name: openais_clm
	ver: 0
}
"""

COROSYNC_1 = """
compatibility: whitetank
totem {
	version: 2
	secauth: off
	threads: 0
	rrp_mode: passive
	interface {
		ringnumber: 0
		bindnetaddr: 192.0.2.0
		mcastaddr: 239.255.1.1
		mcastport: 5405
		ttl: 1
	}
	interface {
		ringnumber: 1
		bindnetaddr: 198.51.100.0
		mcastaddr: 239.255.2.1
		mcastport: 5407
		ttl: 1
	}
}
logging {
	fileline: off
	to_stderr: no
	to_syslog: yes
	debug: off
	timestamp: on
	logger_subsys {
		subsys: AMF
		debug: off
	}
}
"""

COROSYNC_1_UDPU = """
compatibility: whitetank
totem {
	version: 2
	secauth: off
	interface {
		member {
			memberaddr: 192.0.2.1
		}
		member {
			memberaddr: 192.0.2.2
		}
		ringnumber: 0
		bindnetaddr: 192.0.2.0
		mcastport: 5405
		ttl: 1
	}
	transport: udpu
}
"""

COROSYNC_3_KNET = """
totem {
	version: 2
	cluster_name: pve
	config_version: 7
	ip_version: ipv4-6
	link_mode: passive
	secauth: on
	interface {
		linknumber: 0
		knet_link_priority: 10
	}
	interface {
		linknumber: 1
		knet_ping_interval: 200
		knet_ping_timeout: 500
	}
}
nodelist {
	node {
		name: node1
		nodeid: 1
		quorum_votes: 1
		ring0_addr: 192.0.2.1
	}
}
quorum {
	provider: corosync_votequorum
}
"""

PCS = """totem {
    version: 2
    cluster_name: test99
    transport: knet
    cluster_uuid: 3a9e7cb9d41e42b4b5f1d1b64b0a7a11
    crypto_cipher: aes256
    crypto_hash: sha256
}

nodelist {
    node {
        ring0_addr: node1
        ring1_addr: 198.51.100.1
        name: node1
        nodeid: 1
    }

    node {
        ring0_addr: node2
        ring1_addr: 198.51.100.2
        name: node2
        nodeid: 2
    }
}

quorum {
    provider: corosync_votequorum
    two_node: 1
}

logging {
    to_logfile: yes
    logfile: /var/log/cluster/corosync.log
    to_syslog: yes
    timestamp: on
}
"""

CRM = """# Please read the corosync.conf.5 manual page
totem {
    version: 2
    cluster_name: hacluster
    clear_node_high_bit: yes
    interface {
        mcastport: 5405
        linknumber: 0
    }

    transport: knet
    crypto_hash: sha1
    crypto_cipher: aes256
    token: 5000
    join: 60
    max_messages: 20
    token_retransmits_before_loss_const: 10
}

quorum {
    provider: corosync_votequorum
    expected_votes: 1
    two_node: 0
}

logging {
    to_logfile: yes
    logfile: /var/log/cluster/corosync.log
    to_syslog: yes
    debug: off
    timestamp: on
    logger_subsys {
        subsys: QUORUM
        debug: off
    }
}

nodelist {
    node {
        ring0_addr: 192.0.2.1
        name: node1
        nodeid: 1
    }
}
"""
