"""The smallest configset with which Solr creates a collection."""

CONFIGSET = {
    "solrconfig.xml": """<config>
        <luceneMatchVersion>9.12</luceneMatchVersion>
        <schemaFactory class="ClassicIndexSchemaFactory"/>
        <updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
        <requestHandler name="/select" class="solr.SearchHandler"/>
    </config>""",
    "schema.xml": """<schema name="plain" version="1.6">
        <uniqueKey>id</uniqueKey>
        <fieldType name="string" class="solr.StrField"/>
        <fieldType name="long" class="solr.LongPointField" docValues="true"/>
        <field name="id" type="string"/>
        <field name="_version_" type="long"/>
    </schema>""",
}
