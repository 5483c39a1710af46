package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/console/api"
)

func avroWith(fieldType string) string {
	return fmt.Sprintf(`{"type": "AVRO", "text": %q}`, `{"type":"record","name":"R","fields":[{"name":"n","type":"`+fieldType+`"}]}`)
}

// changesSchemas goes on with the user typist, who may read the topic typed and nothing else.
func (r *rig) changesSchemas(t *testing.T) {
	const register, check = "POST /schemas/typed-key/versions", "POST /schemas/typed-key/check"
	verdict := func(user, fieldType string) (c api.Compatibility) {
		must(t, json.Unmarshal(r.answers(t, http.StatusOK, user, check, avroWith(fieldType)), &c))
		return c
	}

	r.do(t, register, avroWith("int"))
	must(t, expect(verdict("typist", "long").Compatible, "a wider number is refused"))
	refused := verdict("admin", "string")
	must(t, expect(!refused.Compatible && len(refused.Reasons) > 0, "found %+v", refused))
	r.answers(t, http.StatusConflict, "admin", register, avroWith("string"))
	r.answers(t, http.StatusUnprocessableEntity, "admin", register, avroWith("nothing"))
	r.refusesWith(t, http.StatusUnprocessableEntity, register, `{"type": "XML", "text": "<a/>"}`, "type: expected AVRO")
	r.refusesWith(t, http.StatusUnprocessableEntity, check, `{"type": "AVRO"}`, "text: expected the schema")
	r.answers(t, http.StatusUnprocessableEntity, "admin", "PUT /schemas/typed-key/level", `{"level": "SOME"}`)
	r.answers(t, http.StatusBadRequest, "admin", "DELETE /schemas/typed-key/versions/0", "")

	changes := map[string]string{
		register:                               avroWith("long"),
		"PUT /schemas/typed-key/level":         `{"level": "NONE"}`,
		"DELETE /schemas/typed-key":            "",
		"DELETE /schemas/typed-key/versions/1": "",
	}
	for request, body := range changes {
		r.answers(t, http.StatusForbidden, "typist", request, body)
		r.refusesOtherOrigins(t, request, body)
	}
	r.answers(t, http.StatusForbidden, "typist", "POST /schemas/secret/check", avroWith("int"))
	r.answers(t, http.StatusForbidden, "typist", check, `{"type": "AVRO", "text": "\"R\"", "references": [{"name": "R", "subject": "secret", "version": 1}]}`)

	key := get[api.TopicSchemas](t, r, "typist", "/topics/typed/schemas").Key
	must(t, expect(key != nil && key.Latest.Version == 1 && key.Level == "BACKWARD" && key.Topic == "typed", "after the refusals: %+v", key))

	r.do(t, "PUT /schemas/typed-key/level", `{"level": "NONE"}`)
	r.do(t, register, avroWith("string"))
	one := r.do(t, "DELETE /schemas/typed-key/versions/1", "")
	r.refusesWith(t, http.StatusNotFound, "DELETE /schemas/typed-key/versions/1", "", "it is soft-deleted already")
	rest := r.do(t, "DELETE /schemas/typed-key", "")
	r.refusesWith(t, http.StatusNotFound, "DELETE /schemas/typed-key", "", "it is soft-deleted already")
	must(t, expect(strings.Contains(string(one), "[1]") && strings.Contains(string(rest), "[2]"), "deleted %s and %s", one, rest))
	must(t, expect(get[api.TopicSchemas](t, r, "admin", "/topics/typed/schemas").Key == nil, "the topic still has the subject"))

	audited := regexp.MustCompile(`(?s)User:typist[^\n]*subject:typed-key.*User:admin[^\n]*DELETE /schemas/\{subject\}"`)
	until(t, func() error {
		log, err := os.ReadFile(filepath.Join(r.dir, "1", "audit.log"))
		return expect(audited.Match(log), "the audit log (%v):\n%s", err, log)
	})
}

// refusesWith demands that the administrator gets an error which begins with these words.
func (r *rig) refusesWith(t *testing.T, status int, request, body, words string) {
	t.Helper()
	var failure api.Failure
	must(t, json.Unmarshal(r.answers(t, status, "admin", request, body), &failure))
	must(t, expect(strings.HasPrefix(failure.Error, words), "%s: expected %q, found %q", request, words, failure.Error))
}

// refusesOtherOrigins sends a request as the administrator's browser would for another site's page.
func (r *rig) refusesOtherOrigins(t *testing.T, request, body string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, r.url+api.Prefix+path, strings.NewReader(body))
	must(t, err)
	req.SetBasicAuth("admin", "admin")
	req.Header.Set("Sec-Fetch-Site", "cross-site")

	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	must(t, resp.Body.Close())
	must(t, expect(resp.StatusCode == http.StatusForbidden, "%s from another site: found %s", request, resp.Status))
}

// trims goes on with the topic typed, which has one partition with eight records.
func (r *rig) trims(t *testing.T) {
	preview := get[api.Trim](t, r, "admin", "/topics/flights/trim?before=2001-03-01")
	must(t, expect(preview.Kept == inMarch && preview.Deleted == flights-inMarch && len(preview.Changes) == 6, "found %+v", preview))

	for _, query := range []string{
		"", "before=offset:5", "before=offset:5000&partition=0", "before=offset:1&partition=6",
		"before=500", "before=1500000000&partition=0", "before=end", "before=2201-01-01", "before=2001-03-01&partition=",
	} {
		r.answers(t, http.StatusBadRequest, "admin", "POST /topics/flights/trim?"+query, "")
	}
	r.answers(t, http.StatusForbidden, "typist", "POST /topics/typed/trim?before=offset:5", "")

	r.do(t, "POST /topics/typed/trim?before=offset:3", "")
	left := r.readAll(t, "/topics/typed/messages?from=start")
	must(t, expect(len(left) == 5 && left[0].Offset == 3, "found %+v", left))
}

func (r *rig) givesUp(t *testing.T) {
	const limit = "share.delivery.count.limit"
	r.do(t, "POST /topics", `{"name": "poison", "partitions": 1}`)
	r.do(t, "PATCH /groups/tasters/configs", `{"configs": {"`+limit+`": "2"}}`)
	r.answers(t, http.StatusBadRequest, "admin", "PATCH /groups/tasters/configs", `{"configs": {"`+limit+`": "1000"}}`)
	r.answers(t, http.StatusBadRequest, "admin", "PATCH /groups/tasters/configs", `{"configs": {"share.delivery.limit": null}}`)
	r.answers(t, http.StatusForbidden, "typist", "PATCH /groups/tasters/configs", `{"configs": {"`+limit+`": "3"}}`)
	await(t, r, "/groups/tasters/configs", func(all api.Configs) bool {
		return slices.ContainsFunc(all.Configs, func(c api.Config) bool { return c.Name == limit && *c.Value == "2" && c.Source == "GROUP_CONFIG" })
	})

	r.do(t, "POST /topics/poison/messages", `{}`)
	r.do(t, "POST /topics/poison/messages", `{}`)
	cl, err := kgo.NewClient(r.kafka...)
	must(t, err)
	defer cl.Close()
	var starts kadm.Offsets
	starts.AddOffset("poison", 0, 1, -1)
	until(t, func() error {
		altered, err := kadm.NewClient(cl).AlterShareGroupOffsets(t.Context(), "tasters", starts)
		return expect(err == nil && altered.Ok(), "placing the group: %v, %v", altered, err)
	})

	member, err := kgo.NewClient(append(slices.Clone(r.kafka), kgo.ShareGroup("tasters"), kgo.ConsumeTopics("poison"))...)
	must(t, err)
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	// The record at offset 1 fails both of its deliveries.
	for failed := 0; failed < 2; {
		must(t, ctx.Err())
		for _, record := range member.PollFetches(ctx).Records() {
			await(t, r, "/groups/tasters", func(g api.GroupDetail) bool {
				return *g.Share == api.ShareRecords{InFlight: 1} && g.Offsets[0].Deliveries.InFlight == 1
			})
			record.Ack(kgo.AckRelease)
			must(t, member.FlushAcks(ctx))
			failed++
		}
	}

	await(t, r, "/groups/tasters", func(g api.GroupDetail) bool {
		return *g.Share == api.ShareRecords{GivenUp: 1} && *g.Offsets[0].Deliveries.LastGivenUp == 1
	})
}
