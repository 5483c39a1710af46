//go:build browser

package browser

import (
	"fmt"
	"testing"

	"thermocline/localstack/ports"
)

// withRegistry has the first broker serve the registry, and tells the commands where.
func withRegistry(t *testing.T) []map[string]string {
	port, err := ports.Take(1)
	must(t, err)
	addr := fmt.Sprint("127.0.0.1:", port)
	t.Setenv("THERMOCLINE_REGISTRY", addr)
	return []map[string]string{{"schema.registry.listener": addr}}
}

func (s scene) schemas() {
	s.visit("schemas")
	s.find("main", "No schemas yet")
	s.paste(`export THERMOCLINE_BOOTSTRAP_SERVER=` + s.cluster.Bootstrap()[0] + `
		echo '{"type":"record","name":"Order","fields":[{"name":"item","type":"string"},{"name":"count","type":"int"}]}' | thermocline schema register orders-value
		printf 'item,count\ntea,2\n' | thermocline produce orders --encode --input csv
		echo '{"type":"record","name":"Order","fields":[{"name":"item","type":"string"},{"name":"count","type":"long"},{"name":"gift","type":"boolean","default":false}]}' |
			thermocline schema register orders-value`)
	s.find("main", "orders-value.*Avro.*orders.*BACKWARD.*2")
	s.examine("schemas")
	s.click("a", "orders-value")
	s.find(".schema del", `"type": "int"`)
	s.find(".schema ins", `"name": "gift"`)
	s.examine("schema-changes")
	s.visit("messages/orders")
	s.click(".message summary", `\{"item":"tea","count":2\}`)
	s.click(".opened a", "orders-value, version 1")
	s.find("main", "Version 1")
	s.publishesBySchema()
	s.paste("thermocline topic delete orders -b " + s.cluster.Bootstrap()[0])
}

func (s scene) publishesBySchema() {
	s.visit("messages/orders")
	s.click(".message summary", "tea")
	s.click(".opened button", "Publish again")
	s.find("dialog select", "By orders-value, version 1")
	if offered := s.eval(`() => document.querySelector('dialog textarea').value`); offered != `{"item":"tea","count":2}` {
		s.Errorf("expected the decoded value in the dialog, found %q", offered)
	}
	s.fill("Value", `{"item":"tea","count":3}`)
	s.paste(s.command())
	s.confirm("Published")
	s.find(".messages", `(\{"item":"tea","count":3\}.*){2}`)

	s.click("button", "^Produce")
	s.find("dialog select", "By orders-value, version 2")
	s.fill("Value", `{"item":"sugar"}`)
	s.click("dialog .end :last-child", "Publish")
	s.find("dialog .problem", "field count: it is missing")
	s.examine("produce")
	s.fill("Value", `{"item":"sugar","count":1}`)
	s.confirm("Published")
	s.find(".messages", `\{"item":"sugar","count":1,"gift":false\}`)

	s.click("button", "^Produce")
	s.fill("Value", `{"item":"salt","count":1}`)
	s.fill("Value encoding", "raw")
	s.confirm("Published")
	s.click(".message summary", `No schema\s+\{"item":"salt"`)
	s.find(".opened", "cannot read this value")
	if marked := s.eval(`() => document.querySelectorAll('.message .badge').length`); marked != "1" {
		s.Errorf("expected one record without a schema, found %s", marked)
	}
	s.examine("no-schema")
}

// changesSchemas uses a subject and a field whose names would be markup.
func (s scene) changesSchemas() {
	const subject = `<img src=x> a/b`
	withType := func(name string) string {
		return `{"type":"object","properties":{"<img src=x>":{"type":"` + name + `"}}}`
	}

	s.visit("topics/flight-delays")
	s.click(`[aria-label="Schemas"] a`, "flight-delays-value")
	s.click(".figures a", "^flight-delays$")
	s.click("button", "Add key schema")
	s.fill("Subject", subject)
	s.fill("Format", "JSON")
	s.fill("Schema", withType("integer"))
	s.confirm("is version 1 of <img")

	s.click("button", "New version")
	s.fill("Schema", withType("string"))
	s.click("dialog button", "Check")
	s.find("dialog .reasons", "<img")
	s.examine("register")
	if s.eval(`() => Boolean(document.querySelector('main img'))`) != "false" {
		s.Error("a schema has changed the page")
	}

	s.fill("Schema", withType("number"))
	s.find("dialog:not(:has(.reasons))", "")
	s.click("dialog button", "Check")
	s.find("dialog .finding.ok", "")
	s.confirm("is version 2")

	s.find("h2", "Version 2")
	s.click("button", "Delete version")
	s.confirm("version is deleted")
	s.find(".badge", "Deleted")

	s.click("button", "Compatibility")
	s.fill("Level", "FULL")
	s.confirm("level is saved")
	s.find(".figures", "FULL")

	s.click("button", "Delete subject")
	s.confirm("subject is deleted")
	s.find("main", `\b2 subjects`)
}
