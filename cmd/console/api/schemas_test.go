package api_test

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"thermocline/cmd/console/api"
)

// schemas registers at the first broker's port, as a serializer does.
func (r *rig) schemas(t *testing.T) {
	port, err := r.admin.ServeRegistry("127.0.0.1:0", nil)
	must(t, err)
	defer func() { must(t, port.Close(context.Background())) }()
	registry := &rig{url: port.URL()}
	for _, s := range []struct{ subject, fields string }{
		{"typed-value", `{"name":"n","type":"int"}`}, {"typed-value", `{"name":"n","type":"long"}`}, {"secret", `{"name":"hidden","type":"int"}`},
	} {
		status, answer := registry.send(t, "admin", "POST /subjects/"+s.subject+"/versions", fmt.Sprintf(`{"schema":%q}`, `{"type":"record","name":"R","fields":[`+s.fields+`]}`))
		must(t, expect(status == http.StatusOK, "found %s", answer))
	}
	r.do(t, "POST /topics", `{"name": "typed", "partitions": 1}`)
	for _, value := range []string{"AAAAAAFU", "AAAAAANU", "AAAAAAE="} { // 42 by the ids 1 and 3, and a record that is cut off
		r.do(t, "POST /topics/typed/messages", `{"value": "`+value+`"}`)
	}
	r.do(t, "PUT /users/typist", `{"password": "typist"}`)
	r.do(t, "POST /acls", `{"principal": "User:typist", "host": "*", "permission": "ALLOW", "operation": "READ", "resource": "TOPIC", "pattern": "LITERAL", "name": "typed"}`)
	until(t, func() error {
		status, answer := r.call(t, "typist", "GET /topics/typed/messages", "")
		return expect(status == http.StatusOK, "found %s", answer)
	})

	var shown []string
	for _, m := range get[api.Messages](t, r, "typist", "/topics/typed/messages").Messages {
		shown = append(shown, fmt.Sprintf("%x %s %s %t", m.Value, m.DecodedValue.JSON, m.DecodedValue.Subject, m.DecodedValue.Error != ""))
	}
	got := strings.Join(shown, "; ")
	must(t, expect(got == `000000000154 {"n":42} typed-value false; 000000000354   true; 0000000001  typed-value true`, "found %s", got))
	found := get[api.Messages](t, r, "admin", "/topics/typed/messages?from=start&field=hidden=42").Messages
	must(t, expect(len(found) == 1 && found[0].Offset == 1, "a search in decoded values: found %+v", found))
	_, file := r.send(t, "admin", "GET "+api.Prefix+"/topics/typed/export?decode=1&field=n", "")
	must(t, expect(strings.Count(string(file), "\n") == 1 && strings.Contains(string(file), `"value":"{\"n\":42}"`), "the export: found %s", file))

	list := get[api.Subjects](t, r, "typist", "/schemas")
	must(t, expect(list.Total == 1 && list.Subjects[0].Topic == "typed" && list.Subjects[0].Latest.ID == 2, "found %+v", list))
	one := get[api.SubjectDetail](t, r, "typist", "/schemas/typed-value")
	must(t, expect(strings.Contains(one.Shown.Text, `"type": "long"`) && one.Against.Version == 1, "found %+v", one))
	r.answers(t, http.StatusForbidden, "typist", "GET /schemas/secret", "")
	r.answers(t, http.StatusNotFound, "admin", "GET /schemas/secret?version=2", "")

	status, answer := registry.send(t, "admin", "POST /subjects/account/versions",
		`{"schemaType": "PROTOBUF", "schema": "syntax = 'proto3'; message Deposited { int32 n = 1; } message Withdrawn { int32 n = 1; }"}`)
	must(t, expect(status == http.StatusOK, "found %s", answer))
	r.publishesBySchema(t)
}

func (r *rig) publishesBySchema(t *testing.T) {
	const publish = "POST /topics/typed/messages"
	body := func(value, more string) string {
		return fmt.Sprintf(`{"value": %q, %s}`, base64.StdEncoding.EncodeToString([]byte(value)), more)
	}

	subjects := get[api.TopicSchemas](t, r, "typist", "/topics/typed/schemas")
	must(t, expect(subjects.Key == nil && subjects.Value.Latest.Version == 2, "found %+v", subjects))

	r.do(t, publish, body(`{"n":1}`, `"encode_value": {}`))
	r.do(t, publish, body(`{"n":1}`, `"encode_value": {"version": 1}`))
	r.do(t, publish, body(`{"n":1}`, `"encode_value": {"subject": "account", "message": "Withdrawn"}`))
	status, answer := r.call(t, "admin", publish, body(`{"n":1}`, `"headers": []`))
	must(t, expect(status == http.StatusOK && strings.Contains(string(answer), "names no schema"), "a raw value: found %s", answer))
	r.do(t, publish, `{"encode_value": {}}`)

	r.answers(t, http.StatusBadRequest, "admin", publish, body(`{"m":1}`, `"encode_value": {}`))
	r.answers(t, http.StatusBadRequest, "admin", publish, body("{\"n\":\"\xfc\"}", `"encode_value": {}`))
	r.answers(t, http.StatusBadRequest, "admin", publish, body(`{"n":1}`, `"encode_value": {}, "headers": [{"key": "__value_schema_id"}]`))
	r.answers(t, http.StatusNotFound, "admin", publish, body(`{"n":1}`, `"key": "YQ==", "encode_key": {}`))
	r.answers(t, http.StatusForbidden, "typist", publish, body(`{"n":1}`, `"encode_value": {"subject": "secret"}`))

	var shown []string
	for _, m := range get[api.Messages](t, r, "admin", "/topics/typed/messages?from=offset:3").Messages {
		shown = append(shown, fmt.Sprintf("%x%s", m.Value, cmp.Or(m.DecodedValue, &api.Decoded{}).Message))
	}
	got := strings.Join(shown, "; ")
	must(t, expect(got == "000000000202; 000000000102; 000000000402020801Withdrawn; 7b226e223a317d; ", "found %s", got))
}
