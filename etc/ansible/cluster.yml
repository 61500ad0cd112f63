- name: Set up the cluster and apply its configuration
  hosts: cluster
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Copy the package
      copy: {src: aisexec.deb, dest: /var/cache/aisexec.deb, mode: "0644"}
    - name: Require all nodes, because a node that misses a new key cannot rejoin
      assert: {that: "groups.cluster is subset(ansible_play_hosts)", quiet: true}
      run_once: true
    # This task never upgrades, because that would restart all daemons together.
    - name: Install the package on new nodes
      command: {cmd: apt-get install --yes /var/cache/aisexec.deb, creates: /usr/sbin/aisexec}
      environment: {DEBIAN_FRONTEND: noninteractive}
    - name: Copy the key
      copy: {src: authkey, dest: /etc/corosync/authkey, mode: "0400"}
      diff: false
      register: key
    - name: Switch the running daemons to the key, so that new nodes can join them
      shell: if systemctl is-active corosync; then corosync-cfgtool -R; fi
      throttle: 1
      when: key is changed
    - name: Write corosync.conf on new nodes
      template:
        src: corosync.conf.j2
        dest: /etc/corosync/corosync.conf
        mode: "0644"
        force: false
        validate: aisctl config check --local %s
    - name: Start the daemon
      systemd: {name: corosync, state: started, enabled: true}

    - run_once: true
      block:
        # With --check, this task writes nothing, and compares the templates with the installed files.
        - name: Stage the configuration
          template:
            src: "{{ item }}.j2"
            dest: "/etc/corosync/{{ item }}{{ '' if ansible_check_mode else '.staged' }}"
            mode: "{{ omit if ansible_check_mode else '0600' }}"
          loop: [corosync.conf, amf.conf]
        # The new configuration may be the repair of an unhealthy cluster, so only `apply` may refuse it.
        - name: Wait for the nodes
          command: aisctl status --wait
          changed_when: false
          failed_when: false
        # This also loads a key that an interrupted run has copied.
        - name: Apply the configuration on all nodes
          command: aisctl config apply --yes --json /etc/corosync/corosync.conf.staged /etc/corosync/amf.conf.staged
          register: applied
          changed_when: applied.rc == 0 and (applied.stdout | from_json).changed
          when: not ansible_check_mode
        - name: Wait until the cluster is healthy
          command: aisctl status --wait
          register: health
          changed_when: false
          until: health is succeeded
          retries: 12
