<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="i1" name="cluster-name" value="demo"/>
        <nvpair id="i2" name="stonith-enabled" value="true"/>
        <nvpair id="i3" name="stonith-timeout" value="90s"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="alpha"/>
      <node id="2" uname="beta"/>
    </nodes>
    <resources>
      <primitive id="fence-a" class="stonith" type="fence_ipmilan">
        <instance_attributes id="i4">
          <nvpair id="i5" name="ip" value="192.0.2.101"/>
          <nvpair id="i6" name="password" value="two words"/>
          <nvpair id="i7" name="pcmk_delay_base" value="5"/>
          <nvpair id="i8" name="pcmk_host_list" value="alpha"/>
          <nvpair id="i9" name="username" value="admin"/>
        </instance_attributes>
        <operations>
          <op id="i10" name="monitor" interval="60s"/>
        </operations>
      </primitive>
      <primitive id="fence-b" class="stonith" type="fence_ipmilan">
        <instance_attributes id="i11">
          <nvpair id="i12" name="ip" value="192.0.2.102"/>
          <nvpair id="i13" name="password" value="a=b"/>
          <nvpair id="i14" name="pcmk_host_list" value="beta"/>
          <nvpair id="i15" name="username" value="admin"/>
        </instance_attributes>
      </primitive>
      <primitive id="pdu" class="stonith" type="fence_apc">
        <instance_attributes id="i16">
          <nvpair id="i17" name="ip" value="192.0.2.201"/>
          <nvpair id="i18" name="pcmk_host_map" value="alpha:1;beta:2"/>
        </instance_attributes>
      </primitive>
      <group id="db">
        <meta_attributes id="i19">
          <nvpair id="i20" name="resource-stickiness" value="200"/>
        </meta_attributes>
        <primitive id="fs" class="ocf" provider="heartbeat" type="Filesystem">
          <instance_attributes id="i21">
            <nvpair id="i22" name="device" value="/dev/drbd0"/>
            <nvpair id="i23" name="directory" value="/srv/pg"/>
            <nvpair id="i24" name="fstype" value="ext4"/>
          </instance_attributes>
        </primitive>
        <primitive id="pg" class="systemd" type="postgresql@15-main">
          <operations>
            <op id="i25" name="monitor" interval="5s" timeout="20s"/>
            <op id="i26" name="start" interval="0s" timeout="60s"/>
          </operations>
        </primitive>
        <primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2">
          <instance_attributes id="i27">
            <nvpair id="i28" name="cidr_netmask" value="24"/>
            <nvpair id="i29" name="ip" value="192.0.2.10"/>
            <nvpair id="i30" name="nic" value="eth0"/>
          </instance_attributes>
        </primitive>
      </group>
      <clone id="disk-clone">
        <meta_attributes id="i31">
          <nvpair id="i32" name="notify" value="true"/>
          <nvpair id="i33" name="promotable" value="true"/>
        </meta_attributes>
        <primitive id="disk" class="ocf" provider="linbit" type="drbd">
          <instance_attributes id="i34">
            <nvpair id="i35" name="drbd_resource" value="r0"/>
          </instance_attributes>
          <operations>
            <op id="i36" name="monitor" interval="29s" role="Promoted"/>
            <op id="i37" name="monitor" interval="31s" role="Unpromoted"/>
          </operations>
        </primitive>
      </clone>
    </resources>
    <constraints>
      <rsc_location id="prefer" rsc="db" node="beta" score="100"/>
      <rsc_location id="not-self" rsc="fence-a" node="alpha" score="-INFINITY"/>
      <rsc_colocation id="with-disk" rsc="db" with-rsc="disk-clone" with-rsc-role="Promoted" score="INFINITY"/>
      <rsc_order id="after-disk" first="disk-clone" first-action="promote" then="db" then-action="start" kind="Mandatory"/>
    </constraints>
    <fencing-topology>
      <fencing-level id="i38" target="alpha" index="1" devices="fence-a"/>
      <fencing-level id="i39" target="alpha" index="2" devices="pdu"/>
      <fencing-level id="i40" target="beta" index="1" devices="fence-b"/>
      <fencing-level id="i41" target="beta" index="2" devices="pdu"/>
    </fencing-topology>
    <rsc_defaults>
      <meta_attributes id="rsc-options">
        <nvpair id="i42" name="resource-stickiness" value="100"/>
      </meta_attributes>
    </rsc_defaults>
    <op_defaults>
      <meta_attributes id="op-options">
        <nvpair id="i43" name="timeout" value="120s"/>
      </meta_attributes>
    </op_defaults>
  </configuration>
  <status/>
</cib>
