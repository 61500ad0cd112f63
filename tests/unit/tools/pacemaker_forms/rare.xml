<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="i64" name="no-quorum-policy" value="freeze"/>
        <nvpair id="i65" name="placement-strategy" value="balanced"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="alpha"/>
      <node id="2" uname="beta"/>
    </nodes>
    <resources>
      <primitive id="a" description="The first (of three)" class="ocf" provider="heartbeat" type="Dummy">
        <instance_attributes id="i66">
          <nvpair id="i67" name="state" value="/run/it's &quot;here&quot;"/>
        </instance_attributes>
        <meta_attributes id="i68">
          <nvpair id="i69" name="target-role" value="Stopped"/>
        </meta_attributes>
        <utilization id="i70">
          <nvpair id="i71" name="cpu" value="2"/>
        </utilization>
        <operations>
          <op id="i72" name="monitor" interval="10s" on-fail="fence">
            <instance_attributes id="i73">
              <nvpair id="i74" name="OCF_CHECK_LEVEL" value="10"/>
            </instance_attributes>
          </op>
        </operations>
      </primitive>
      <primitive id="b" class="lsb" type="b"/>
      <primitive id="c" class="service" type="c"/>
      <primitive id="f" class="stonith" type="fence_dummy"/>
      <primitive id="g" class="stonith" type="fence_dummy"/>
      <clone id="s-clone">
        <meta_attributes id="i75">
          <nvpair id="i76" name="promotable" value="true"/>
        </meta_attributes>
        <primitive id="s" class="ocf" provider="pacemaker" type="Stateful"/>
      </clone>
      <bundle id="box">
        <docker image="httpd" replicas="2"/>
        <network control-port="3121"/>
        <primitive id="inner" class="ocf" provider="heartbeat" type="apache"/>
      </bundle>
    </resources>
    <constraints>
      <rsc_location id="pattern" rsc-pattern="^[ab]$" node="alpha" score="10" resource-discovery="never"/>
      <rsc_location id="primary" rsc="s-clone" role="Promoted" node="beta" score="INFINITY"/>
      <rsc_location id="hours" rsc="b">
        <rule id="i77" score="-INFINITY">
          <date_expression id="i78" operation="date_spec">
            <date_spec id="i79" hours="9-16" weekdays="1-5"/>
          </date_expression>
          <date_expression id="i80" operation="gt" start="2020-01-01"/>
          <date_expression id="i81" operation="in_range" start="2020-01-01" end="2040-01-01"/>
          <date_expression id="i82" operation="in_range" start="2021-01-01">
            <duration id="i83" years="30"/>
          </date_expression>
        </rule>
      </rsc_location>
      <rsc_location id="by-attribute" rsc="s-clone">
        <rule id="i84" role="Promoted" score-attribute="weight">
          <expression id="i85" attribute="weight" operation="defined"/>
        </rule>
      </rsc_location>
      <rsc_colocation id="site" rsc="b" with-rsc="c" score="500" node-attribute="site"/>
      <rsc_colocation id="roles" score="INFINITY">
        <resource_set id="i86">
          <resource_ref id="a"/>
          <resource_ref id="b"/>
        </resource_set>
        <resource_set id="i87" role="Promoted">
          <resource_ref id="s-clone"/>
        </resource_set>
      </rsc_colocation>
      <rsc_order id="stops" first="a" first-action="stop" then="b" then-action="stop" kind="Optional" symmetrical="false"/>
      <rsc_order id="any" kind="Mandatory" symmetrical="false">
        <resource_set id="i88" sequential="false" require-all="false">
          <resource_ref id="a"/>
          <resource_ref id="b"/>
        </resource_set>
        <resource_set id="i89" action="promote">
          <resource_ref id="s-clone"/>
        </resource_set>
      </rsc_order>
      <rsc_ticket id="booth" rsc="s-clone" rsc-role="Promoted" ticket="east" loss-policy="fence"/>
    </constraints>
    <fencing-topology>
      <fencing-level id="i90" target-pattern="al.*" index="1" devices="f,g"/>
      <fencing-level id="i91" target-attribute="rack" target-value="1" index="1" devices="g"/>
    </fencing-topology>
    <rsc_defaults>
      <meta_attributes id="soon">
        <rule id="i92" score="INFINITY">
          <date_expression id="i93" operation="lt" end="2040-01-01"/>
        </rule>
        <nvpair id="i94" name="resource-stickiness" value="0"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status/>
</cib>
