<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="i44" name="stonith-enabled" value="false"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="alpha"/>
      <node id="2" uname="beta"/>
      <node id="3" uname="gamma"/>
    </nodes>
    <resources>
      <primitive id="app" class="systemd" type="app"/>
      <primitive id="cache" class="systemd" type="cache"/>
      <primitive id="queue" class="systemd" type="queue"/>
      <primitive id="report" class="systemd" type="report"/>
      <primitive id="storage" class="systemd" type="storage"/>
      <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="i45">
          <nvpair id="i46" name="cidr_netmask" value="24"/>
          <nvpair id="i47" name="ip" value="192.0.2.20"/>
        </instance_attributes>
      </primitive>
      <clone id="ping-clone">
        <primitive id="ping" class="ocf" provider="pacemaker" type="ping">
          <instance_attributes id="i48">
            <nvpair id="i49" name="host_list" value="192.0.2.1 192.0.2.2"/>
          </instance_attributes>
          <operations>
            <op id="i50" name="monitor" interval="10s"/>
          </operations>
        </primitive>
      </clone>
      <clone id="front-clone">
        <group id="front">
          <primitive id="php" class="systemd" type="php-fpm"/>
          <primitive id="nginx" class="systemd" type="nginx"/>
        </group>
      </clone>
    </resources>
    <constraints>
      <rsc_location id="connected" rsc="vip">
        <rule id="i51" score="-INFINITY" boolean-op="or">
          <expression id="i52" attribute="pingd" operation="not_defined"/>
          <expression id="i53" attribute="pingd" operation="lt" type="number" value="1"/>
        </rule>
      </rsc_location>
      <rsc_location id="home" rsc="report">
        <rule id="i54" score="50">
          <expression id="i55" attribute="#uname" operation="eq" value="gamma"/>
        </rule>
      </rsc_location>
      <rsc_colocation id="apart" rsc="report" with-rsc="app" score="-INFINITY"/>
      <rsc_colocation id="together" score="INFINITY">
        <resource_set id="i56">
          <resource_ref id="storage"/>
          <resource_ref id="queue"/>
          <resource_ref id="app"/>
        </resource_set>
      </rsc_colocation>
      <rsc_order id="chain" kind="Mandatory">
        <resource_set id="i57">
          <resource_ref id="storage"/>
          <resource_ref id="queue"/>
          <resource_ref id="app"/>
        </resource_set>
      </rsc_order>
      <rsc_order id="last" kind="Mandatory">
        <resource_set id="i58" sequential="false">
          <resource_ref id="app"/>
          <resource_ref id="cache"/>
        </resource_set>
        <resource_set id="i59">
          <resource_ref id="vip"/>
        </resource_set>
      </rsc_order>
    </constraints>
    <alerts>
      <alert id="mail" path="/usr/local/bin/alert.sh">
        <instance_attributes id="i60">
          <nvpair id="i61" name="level" value="high"/>
        </instance_attributes>
        <meta_attributes id="i62">
          <nvpair id="i63" name="timeout" value="15s"/>
        </meta_attributes>
        <recipient id="mail-recipient-1" value="ops@example.com"/>
      </alert>
    </alerts>
    <tags>
      <tag id="backend">
        <obj_ref id="queue"/>
        <obj_ref id="cache"/>
      </tag>
    </tags>
  </configuration>
  <status/>
</cib>
