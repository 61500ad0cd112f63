<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="i95" name="stonith-enabled" value="false"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="alpha">
        <instance_attributes id="i96">
          <nvpair id="i97" name="standby" value="on"/>
        </instance_attributes>
        <utilization id="i98">
          <nvpair id="i99" name="cpu" value="4"/>
        </utilization>
      </node>
      <node id="2" uname="beta"/>
    </nodes>
    <resources>
      <template id="unit" class="systemd" type="worker">
        <meta_attributes id="i100">
          <nvpair id="i101" name="migration-threshold" value="3"/>
        </meta_attributes>
      </template>
      <primitive id="w" template="unit"/>
      <primitive id="a" class="ocf" provider="heartbeat" type="Dummy">
        <instance_attributes id="i102" score="2">
          <rule id="i103" score="INFINITY">
            <expression id="i104" attribute="#uname" operation="eq" value="alpha"/>
          </rule>
          <nvpair id="i105" name="state" value="/run/a"/>
        </instance_attributes>
        <instance_attributes id="i106" score="1">
          <nvpair id="i107" name="state" value="/run/b"/>
        </instance_attributes>
        <operations>
          <op id="i108" name="monitor" interval="10s">
            <meta_attributes id="i109">
              <nvpair id="i110" name="on-fail" value="block"/>
            </meta_attributes>
          </op>
        </operations>
      </primitive>
      <primitive id="b" class="systemd" type="b"/>
    </resources>
    <constraints>
      <rsc_location id="both" node="alpha" score="-INFINITY">
        <resource_set id="i111">
          <resource_ref id="a"/>
          <resource_ref id="b"/>
        </resource_set>
      </rsc_location>
      <rsc_location id="nested" rsc="a">
        <rule id="i112" score="10">
          <expression id="i113" attribute="x" operation="defined"/>
          <rule id="i114" boolean-op="or" score="0">
            <expression id="i115" attribute="y" operation="defined"/>
            <expression id="i116" attribute="z" operation="defined"/>
          </rule>
        </rule>
      </rsc_location>
      <rsc_colocation id="pair" score="INFINITY">
        <resource_set id="i117">
          <resource_ref id="a"/>
          <resource_ref id="b"/>
        </resource_set>
      </rsc_colocation>
    </constraints>
    <alerts>
      <alert id="log" path="/bin/true">
        <select>
          <select_fencing/>
          <select_attributes>
            <attribute id="i118" name="standby"/>
          </select_attributes>
        </select>
        <recipient id="log-recipient-1" value="/var/log/a">
          <meta_attributes id="i119">
            <nvpair id="i120" name="timeout" value="5s"/>
          </meta_attributes>
        </recipient>
      </alert>
    </alerts>
  </configuration>
  <status/>
</cib>
