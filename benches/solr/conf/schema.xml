<schema name="maps" version="1.7">
  <fieldType name="string" class="solr.StrField"/>
  <fieldType name="int" class="solr.IntPointField"/>
  <fieldType name="boolean" class="solr.BoolField"/>
  <field name="_yz_id" type="string"/>
  <dynamicField name="_yz_r*" type="string"/>
  <dynamicField name="*_register" type="string"/>
  <dynamicField name="*_counter" type="int"/>
  <dynamicField name="*_flag" type="boolean"/>
  <dynamicField name="*_set" type="string" multiValued="true"/>
  <uniqueKey>_yz_id</uniqueKey>
</schema>
