package mirror

import (
	"strings"
	"testing"
)

// One pipeline may have registered in both registries, so that ids and versions agree.
func TestAVersionOfTheTargetsOwnIsComparedInAllItsParts(t *testing.T) {
	const (
		city    = `{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"city\",\"type\":\"string\",\"default\":\"New York\"}]}"}`
		refers  = `{"schema":"[\"null\",\"F\"]","references":[{"name":"F","subject":"base","version":1}]}`
		ruled   = `{"schema":"\"int\"","ruleSet":{"domainRules":[{"name":"hide","type":"ENCRYPT"}]}}`
		tagged  = `{"schema":"\"int\"","metadata":{"properties":{"owner":"billing"}}}`
		proto   = `{"schemaType":"PROTOBUF","schema":"syntax='proto2'; message A{ // old\n optional string c=1 [default='New York'];\n}"}`
		another = "the target has another schema there"
	)

	for name, c := range map[string]struct{ theirs, ours, want string }{
		"a space in a string":   {city, strings.Replace(city, "New York", "NewYork", 1), another},
		"a reference":           {refers, strings.Replace(refers, `"version":1`, `"version":2`, 1), another},
		"the format":            {`{"schema":"{\"type\":\"null\",\"title\":\"t\"}","schemaType":"JSON"}`, `{"schema":"{\"type\":\"null\",\"title\":\"t\"}"}`, another},
		"rules there":           {ruled, intSchema, "other metadata or rules"},
		"rules here":            {intSchema, ruled, "other metadata or rules"},
		"metadata":              {tagged, intSchema, "other metadata or rules"},
		"a space in Protobuf":   {proto, strings.Replace(proto, "New York", "NewYork", 1), another},
		"a field commented out": {proto, strings.Replace(proto, `old\n`, "old", 1), another},
		"Protobuf's layout":     {proto, strings.Replace(proto, "c=1", "c = 1", 1), ""},
		"nothing":               {ruled, ruled, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMigration(t, nil)
			for _, r := range []testRegistry{m.source, m.target} {
				r.expect(`PUT /config {"compatibility":"NONE"}`, "")
				r.expect(`POST /subjects/base/versions {"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}"}`, "")
				r.expect(`POST /subjects/base/versions {"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":2}"}`, "")
			}
			m.source.expect("POST /subjects/a/versions "+c.theirs, `"id":3,`)
			m.target.expect("POST /subjects/a/versions "+c.ours, `"id":3,`)

			m.expect(m.start(true), c.want)
			m.expect(m.start(false), c.want)
		})
	}
}

func TestACopyEqualsWhatAnotherRegistryWritesInItsOwnWay(t *testing.T) {
	m := newMigration(t, map[string]string{
		"/subjects/a/versions/1": `{"id":1,"schemaType":"AVRO","schema":"[ \"null\",\n\"int\" ]","references":[],` +
			`"metadata":{"tags":null,"properties":{"b":"<","a":"1"}},"ruleSet":{"domainRules":null}}`,
	})
	m.source.expect("POST /subjects/a/versions "+intSchema, "")

	m.expect(m.start(false), "")
	m.expect(m.start(true), "")
	if said := m.said.String(); strings.Count(said, "\n") != 1 || !strings.Contains(said, "takes no new schemas") {
		t.Errorf("expected only the notice of the registry's mode, found %q", said)
	}
}

func TestAnotherGUIDInTheTargetIsNamed(t *testing.T) {
	const guid = "11111111-2222-3333-4444-555555555555"
	m := newMigration(t, map[string]string{"/subjects/a/versions/1": `{"id":1,"guid":"` + guid + `","schema":"\"int\""}`})
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.target.expect("POST /subjects/a/versions "+intSchema, "")

	m.expect(m.start(true), "")
	if want := "schema 1 has the GUID " + guid; !strings.Contains(m.said.String(), want) {
		t.Errorf("expected %q, found %q", want, m.said.String())
	}
}
