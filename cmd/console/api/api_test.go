package api_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/console"
	"thermocline/cmd/console/api"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/parquetfile"
	"thermocline/localstack/demo"
)

// Counted in the file of the flights.
const (
	flights    = 2000
	fromORD    = 119
	inFebruary = 594
	inMarch    = 699
)

// TestAPI goes through every operation on one cluster; each part rests on those before.
func TestAPI(t *testing.T) {
	r := newRig(t)
	must(t, demo.Load(t.Context(), r.kafka...))
	for _, part := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"strangers", r.strangers}, {"hot and cold", r.hotAndCold}, {"topics", r.topics}, {"odd records", r.oddRecords}, {"replay", r.replay},
		{"groups", r.groups}, {"share group", r.shareGroup}, {"Streams group", r.streamsGroup},
		{"mistakes", r.mistakes}, {"rights", r.rights}, {"schemas", r.schemas},
		{"changes of schemas", r.changesSchemas}, {"trim", r.trims}, {"records given up", r.givesUp}, {"table", r.table},
		{"failing table", r.failingTable}, {"inference", r.infers}, {"quotas", r.quotas}, {"a broker goes", r.brokerGoes},
	} {
		if !t.Run(part.name, part.run) {
			return
		}
	}
	must(t, expect(len(r.untried) == 0, "operations that no test has seen succeed: %v", r.untried))
}

func (r *rig) strangers(t *testing.T) {
	for i := range 40 { // more logins than there are places, whose bodies never come
		conn, err := net.Dial("tcp", strings.TrimPrefix(r.url, "http://"))
		must(t, err)
		defer conn.Close()
		fmt.Fprint(conn, "POST /api/v1/session HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n")
		line, err := bufio.NewReader(conn).ReadString('\n')
		must(t, expect(strings.Contains(line, "100 Continue"), "login %d: %q, %v", i, line, err))
	}
	for pattern := range r.untried {
		r.answers(t, http.StatusUnauthorized, "", regexp.MustCompile(`{\w+}`).ReplaceAllString(pattern, "flights"), "")
	}
	r.answers(t, http.StatusUnauthorized, "mallory", "GET /topics", "")
	for path, want := range map[string]int{"/": 200, "/healthz": 200, "/metrics": 401, "/status": 401, "/debug/pprof/heap": 401, "/debug/pprof/profile": 401} {
		status, _ := r.send(t, "", "GET "+path, "")
		must(t, expect(status == want, "%s: expected %d, found %d", path, want, status))
	}
	r.answers(t, http.StatusOK, "", "POST /session", `{"user": "admin", "password": "admin"}`)
	r.do(t, "DELETE /session", "")
}

// readAll follows the cursor to the end. Within a partition, offsets must rise.
func (r *rig) readAll(t *testing.T, path string) (all []api.Message) {
	t.Helper()
	next := map[int32]int64{}
	for page := (api.Messages{Left: 1}); page.Left > 0; {
		page = get[api.Messages](t, r, "admin", path+"&cursor="+page.Cursor)
		for _, m := range page.Messages {
			must(t, expect(m.Offset >= next[m.Partition], "%s: %d/%d comes twice, or late", path, m.Partition, m.Offset))
			all, next[m.Partition] = append(all, m), m.Offset+1
		}
	}
	return all
}

// readBack pages from the newest record to the oldest. Within a partition, offsets must fall.
func (r *rig) readBack(t *testing.T, path string) (n int) {
	t.Helper()
	previous := map[int32]int64{}
	for older := (&api.Older{Cursor: "end", Left: 1}); older.Left > 0; {
		page := get[api.Messages](t, r, "admin", path+"&before="+older.Cursor)
		for _, m := range slices.Backward(page.Messages) {
			above, seen := previous[m.Partition]
			must(t, expect(!seen || m.Offset < above, "%s: %d/%d comes twice, or late", path, m.Partition, m.Offset))
			previous[m.Partition] = m.Offset
		}
		n, older = n+len(page.Messages), page.Older
	}
	return n
}

func (r *rig) table(t *testing.T) {
	found := await(t, r, "/topics/flights/table", func(v api.Table) bool { return v.Behind != nil && *v.Behind == 0 })
	must(t, expect(found.Mode == "text" && found.Rows == flights && found.Files > 0 && found.Location != "", "the table: %+v", found))

	listed := get[api.Tables](t, r, "admin", "/tables")
	has := func(v api.Table) bool {
		return v.Topic == "flights" && v.Rows == flights && v.Behind != nil && v.Columns == nil
	}
	must(t, expect(listed.Total == len(listed.Tables) && slices.ContainsFunc(listed.Tables, has), "the tables: %+v", listed))
	await(t, r, "/tables?find=FLIGHTS", func(l api.Tables) bool { return l.Total == 1 && l.Tables[0].State == "current" })
	await(t, r, "/tables?find=FLIGHTS&skip=1", func(l api.Tables) bool { return l.Total == 1 && len(l.Tables) == 0 })
	must(t, expect(get[api.Tables](t, r, "admin", "/tables?find=nothing").Total == 0, "a search finds every table"))
	must(t, expect(get[api.Tables](t, r, "typist", "/tables").Total == 0, "a table is listed without the right to describe its topic"))

	offset := api.Column{Name: "kafka_offset", Type: "long", Required: true}
	headers := api.Column{Name: "kafka_headers", Type: "list<struct<key: string, value: binary, key_bytes: binary>>"}
	must(t, expect(slices.Contains(*found.Columns, offset) && slices.Contains(*found.Columns, headers), "its columns: %+v", *found.Columns))

	r.do(t, "POST /acls", `{"principal": "User:typist", "host": "*", "permission": "ALLOW", "operation": "DESCRIBE", "resource": "TOPIC", "pattern": "LITERAL", "name": "flights"}`)
	until(t, func() error {
		status, answer := r.call(t, "typist", "GET /topics/flights/table", "")
		return expect(status == http.StatusOK && !bytes.Contains(answer, []byte("columns")), "without the right to read: %s", answer)
	})

	r.tableLoss(t)
}

// tableLoss previews changes to the table of flights, which has all its rows.
func (r *rig) tableLoss(t *testing.T) {
	const preview = "/topics/flights/configs/preview?setting=thermocline.table"
	r.do(t, "PATCH /topics/flights/configs", `{"configs": {"thermocline.table.retention.ms": "-1"}}`)

	march := time.Date(2001, time.March, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	for query, want := range map[string]int{
		fmt.Sprint(".start.ms&value=", march): flights - inMarch, ".retention.ms&value=1000": flights, ".retention.ms&value=-2": 0, ".snapshot.ms": 0,
	} {
		loss := get[api.TableLoss](t, r, "admin", preview+query)
		must(t, expect(loss.Rows == int64(want) && (loss.Warning == "") == (want == 0), "%s: expected %d rows, found %+v", query, want, loss))
	}

	r.answers(t, http.StatusBadRequest, "admin", "GET "+preview+".retention.ms", "")
	r.answers(t, http.StatusForbidden, "typist", "GET "+preview+".retention.ms&value=1000", "")

	// The refusal of a subject names the ACL, which is not one of this topic.
	r.do(t, "POST /acls", `{"principal": "User:typist", "host": "*", "permission": "ALLOW", "operation": "ALTER_CONFIGS", "resource": "TOPIC", "pattern": "LITERAL", "name": "flights"}`)
	until(t, func() error {
		const change = `{"configs": {"thermocline.table": "schema", "thermocline.table.value.subject": "payroll-value"}}`
		status, answer := r.call(t, "typist", "PATCH /topics/flights/configs", change)
		return expect(status == http.StatusForbidden && bytes.Contains(answer, []byte("topic:payroll")), "naming a subject: %d %s", status, answer)
	})
}

func (r *rig) hotAndCold(t *testing.T) {
	for _, cold := range []bool{false, true} {
		if cold {
			r.do(t, "POST /topics/flights/roll", "")
		}
		await(t, r, "/topics/flights", func(d api.TopicDetail) bool {
			return d.Records == flights && (d.Hot == 0) == cold && !slices.ContainsFunc(d.Page, func(p api.Partition) bool {
				w := p.Waterline
				return w == nil || w.First == nil || w.Last == nil || (w.TieredEnd == w.HW) != cold || (w.FirstHot == nil) != cold ||
					time.UnixMilli(*w.First).UTC().Month() != time.January || time.UnixMilli(*w.Last).UTC().Month() != time.March
			})
		})
		for query, want := range map[string]int{
			"from=start&limit=333": flights, "from=2001-03-01&limit=500": inMarch, "from=2002-01-01": 0,
			"from=1000&limit=500": flights,
			"from=start&key=ORD":  fromORD, "from=start&key=OR": 0, `from=start&text="origin":"ORD"`: fromORD,
			`from=start&text="origin":"ord"`: 0, `from=start&find="Origin":"ord"`: fromORD, "from=start&field=origin=ORD": fromORD, "from=start&field=origin=OR": 0,
			"from=start&key=ORD&field=delay": fromORD, "from=start&key=ORD&header=source": fromORD, "from=start&key=ORD&header=source=x": 0, "from=start&header=none": 0,
		} {
			n := len(r.readAll(t, "/topics/flights/messages?"+query))
			must(t, expect(n == want, "%s, cold %v: expected %d, found %d", query, cold, want, n))
		}
		all, ord := r.readBack(t, "/topics/flights/messages?limit=333"), r.readBack(t, "/topics/flights/messages?limit=300&key=ORD")
		must(t, expect(all == flights && ord == fromORD, "paging back, cold %v: found %d, and %d from ORD", cold, all, ord))
	}
}

func (r *rig) topics(t *testing.T) {
	r.do(t, "POST /topics", `{"name": "notes", "partitions": 1, "configs": {"retention.ms": "-1"}}`)
	r.answers(t, http.StatusConflict, "admin", "POST /topics", `{"name": "notes"}`)
	r.do(t, "PATCH /topics/notes", `{"partitions": 2}`)
	for path, name := range map[string]string{"/topics/notes/configs": "max.message.bytes", "/configs": "message.max.bytes"} {
		for _, value := range []string{`"4711"`, "null"} {
			r.do(t, "PATCH "+path, fmt.Sprintf(`{"configs": {%q: %s}}`, name, value))
			await(t, r, path, func(all api.Configs) bool {
				return slices.ContainsFunc(all.Configs, func(c api.Config) bool { return c.Name == name && (*c.Value == "4711") == (value != "null") })
			})
		}
	}
	before := get[api.Messages](t, r, "admin", "/topics/notes/messages")
	r.do(t, "POST /topics/notes/messages", `{"partition": 1, "key": "", "headers": [{"key": "h", "value": "/w=="}]}`)
	tail := await(t, r, "/topics/notes/messages?cursor="+before.Cursor, func(m api.Messages) bool { return len(m.Messages) == 1 })
	m := tail.Messages[0]
	must(t, expect(m.Partition == 1 && m.Key != nil && m.Value == nil && m.Headers[0].Value[0] == 0xff, "an empty key and no value: found %+v", m))
	tail = get[api.Messages](t, r, "admin", "/topics/notes/messages?cursor="+tail.Cursor)
	must(t, expect(len(tail.Messages) == 0, "the tail repeats itself"))
	r.do(t, "POST /topics/notes/empty", "")
	await(t, r, "/topics?find=notes", func(l api.Topics) bool {
		notes := l.Topics[0]
		return notes.Records == 0 && reflect.DeepEqual(notes.Policy, &api.Policy{Cleanup: "delete", RetentionMs: -1, RetentionBytes: -1}) &&
			reflect.DeepEqual(notes.Replication, &api.Replication{InSync: 3, Replicas: 3})
	})
	must(t, expect(len(r.readAll(t, "/topics/notes/messages?from=start")) == 0, "an emptied topic has records"))
	r.do(t, "DELETE /topics/notes", "")
	await(t, r, "/topics?find=T&sort=name&skip=1&limit=1", func(l api.Topics) bool { return l.Total == 3 && l.Topics[0].Name == "earthquakes" })
}

// Timestamps that fall, markers of transactions, and records that unpack to far more than
// one read may look at: none is missed, and each answer is small.
func (r *rig) oddRecords(t *testing.T) {
	const records, size = 80, 900_000
	r.do(t, "POST /topics", `{"name": "odd", "partitions": 2}`)
	cl, err := kgo.NewClient(append(r.kafka, kgo.TransactionalID("odd"), kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
	must(t, err)
	defer cl.Close()
	value, all := make([]byte, size), []*kgo.Record{}
	for i := range records {
		all = append(all, &kgo.Record{Topic: "odd", Value: value, Headers: make([]kgo.RecordHeader, 1000), Timestamp: time.Now().Add(-time.Duration(i*i%17) * time.Minute)})
	}
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), all...).FirstErr())
	await(t, r, "/transactions?find=OD", func(l api.Transactions) bool {
		return l.Open == 1 && l.Transactions[0].Started != nil && l.Transactions[0].Partitions == 2 && slices.Equal(l.Transactions[0].Topics, []string{"odd"})
	})
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	await(t, r, "/transactions", func(l api.Transactions) bool { return l.Total == 1 && l.Transactions[0].State == "CompleteCommit" })
	back := r.readBack(t, "/topics/odd/messages?limit=50")
	must(t, expect(back == records, "paging back: expected %d records, found %d", records, back))

	found := r.readAll(t, "/topics/odd/messages?from=start&limit=25")
	must(t, expect(len(found) == records, "expected %d records, found %d", records, len(found)))
	m := found[0]
	must(t, expect(m.Cut && m.Size == size && len(m.Value)+32*len(m.Headers) <= 1<<20/25, "found %d bytes and %d headers", len(m.Value), len(m.Headers)))
	whole := get[api.Messages](t, r, "admin", "/topics/odd/messages?partition=0&limit=1").Messages[0]
	must(t, expect(!whole.Cut && len(whole.Value) == size, "the last record alone: %d bytes", len(whole.Value)))
	search := get[api.Messages](t, r, "admin", "/topics/odd/messages?from=start&partition=0&text=nowhere")
	must(t, expect(search.Scanned > 0 && search.Scanned < records/2, "one search has gone through %d records of 900 kB", search.Scanned))
}

func (r *rig) replay(t *testing.T) {
	const february = "?from=2001-02-01&to=2001-03-01"
	whole, size := get[api.Replay](t, r, "admin", "/topics/flights/replay?rate=1000"), await(t, r, "/topics/flights", func(d api.TopicDetail) bool { return d.Told == 6 }).Cold
	must(t, expect(whole.Cold == size && whole.Seconds == float64(size)/1000 && whole.Requests >= 6, "all %d bytes: found %+v", size, whole))
	part := get[api.Replay](t, r, "admin", "/topics/flights/replay"+february)
	must(t, expect(part.Records == inFebruary && part.Cold > size/4 && part.Cold < size/2, "a month of %d bytes: found %+v", size, part))

	began := time.Now()
	lines := r.do(t, fmt.Sprint("GET /topics/flights/export", february, "&rate=", 10*part.Cold), "")
	must(t, expect(time.Since(began) > 90*time.Millisecond, "the export was faster than its limit"))
	must(t, expect(bytes.Count(lines, []byte("\n")) == inFebruary && bytes.Count(lines, []byte(`"timestamp":"2001-02`)) == inFebruary, "found %.300s", lines))
	table := r.do(t, "GET /topics/flights/export?format=csv&field=origin=ORD", "")
	must(t, expect(bytes.HasPrefix(table, []byte("\ufefftopic,")) && bytes.Count(table, []byte("\nflights,")) == fromORD, "found %.300s", table))
	file := r.do(t, "GET /topics/flights/export"+february+"&format=parquet", "")
	rows, err := parquet.Read[parquetfile.Row](bytes.NewReader(file), int64(len(file)))
	must(t, expect(len(rows) == inFebruary, "Parquet: %d rows, %v", len(rows), err))

	r.do(t, "POST /limits", `{"client_id": "slow", "bytes_per_second": 9223372036854775807}`)
	await(t, r, "/limits", func(l api.Limits) bool { return len(l.Limits) == 1 && l.Limits[0].Rate == 1<<63-1 })

	for n, rate := range []int{5000, 0} {
		r.do(t, "POST /limits", fmt.Sprintf(`{"client_id": "slow", "bytes_per_second": %d}`, rate))
		await(t, r, "/limits", func(l api.Limits) bool { return len(l.Limits) == 1-n })
	}
}

func (r *rig) groups(t *testing.T) {
	const rewind = "/groups/analysts/reset?topic=flights&to=2001-03-01"
	for range 2 { // the first has changed nothing
		preview := get[api.Reset](t, r, "admin", rewind)
		must(t, expect(preview.Again == inMarch && preview.Skipped == 0 && len(preview.Changes) == 6, "found %+v", preview))
	}
	r.do(t, "POST "+rewind, "")
	age := time.Since(time.Date(2001, 3, 1, 12, 0, 0, 0, time.UTC)).Seconds()
	await(t, r, "/groups/analysts", func(g api.GroupDetail) bool {
		return g.Records == inMarch && g.Lags[0].Seconds != nil && max(age-*g.Lags[0].Seconds, *g.Lags[0].Seconds-age) < 86400
	})
	for name, protocol := range map[string]kgo.Opt{"classic": kgo.ClientID("c"), "consumer": kgo.ServerSideBalancer()} {
		r.do(t, "POST /groups/a%2F"+name+"/reset?topic=flights&to=end", "")
		cl, err := kgo.NewClient(append(r.kafka, protocol, kgo.ConsumerGroup("a/"+name), kgo.ConsumeTopics("flights"))...)
		must(t, err)
		defer cl.Close()
		await(t, r, "/groups/a%2F"+name, func(g api.GroupDetail) bool {
			return g.Type == name && len(g.Members) == 1 && g.Members[0].Partitions == 6 && g.Offsets[5].Member != nil && g.Offsets[5].Member.ID == g.Members[0].ID
		})
		r.answers(t, http.StatusConflict, "admin", "POST /groups/a%2F"+name+"/reset?topic=flights&to=end", "")
	}
	r.do(t, "POST /groups/new/reset?topic=flights&to=end", "")
	r.do(t, "DELETE /groups/new", "")
	await(t, r, "/groups", func(l api.Groups) bool {
		return l.Total > 0 && l.Groups[0].Name == "analysts" && l.Groups[0].Records == inMarch
	})
}

func (r *rig) mistakes(t *testing.T) {
	for status, requests := range map[int][]string{
		http.StatusBadRequest: {
			"GET /topics?skip=-1", "GET /topics?sort=colour", "POST /scrub?dry_run=true", "POST /topics", "POST /acls/delete", "GET /groups/analysts/reset",
			"GET /topics/flights/export?format=xml", "GET /topics/flights/messages?from=soon", "GET /topics/flights/messages?partition=6",
			"GET /topics/flights/messages?cursor=9.0", "GET /topics/flights/messages?cursor=0.0-0.0", "GET /topics/flights/messages?cursor=-1.0",
			"GET /topics/flights/messages?from=1000.5", "GET /topics/flights/messages?before=end&from=start", "GET /topics/flights/messages?before=x", "GET /topics/flights/export?partition=6",
		},
		http.StatusNotFound: {"GET /topics/none", "DELETE /topics/none", "GET /topics/none/configs", "POST /topics/none/messages", "GET /groups/new", "DELETE /users/none", "GET /none"},
	} {
		for _, request := range requests {
			r.answers(t, status, "admin", request, "")
		}
	}
}

func (r *rig) rights(t *testing.T) {
	rule := func(operation, topic, host string) string {
		return fmt.Sprintf(`{"principal": "User:ann", "host": %q, "permission": "ALLOW", "operation": %q, "resource": "TOPIC", "pattern": "LITERAL", "name": %q}`, host, operation, topic)
	}
	r.do(t, "PUT /users/ann", `{"password": "ann"}`)
	r.do(t, "POST /acls", rule("DESCRIBE", "flights", "*"))
	r.do(t, "POST /acls", rule("READ", "flights", "192.0.2.1"))
	r.do(t, "POST /acls", rule("READ", "earthquakes", "127.0.0.1"))
	await(t, r, "/acls?find=ann", func(l api.ACLs) bool { return l.Total == 3 })
	await(t, r, "/users", func(l api.Users) bool { return l.Total == 2 && len(l.Users[1].Mechanisms) == 2 })
	until(t, func() error { // all brokers know the rule, and her address
		status, answer := r.call(t, "ann", "GET /topics/earthquakes/messages", "")
		return expect(status == http.StatusOK, "%s", answer)
	})
	me, topics := get[api.Session](t, r, "ann", "/session"), get[api.Topics](t, r, "ann", "/topics")
	must(t, expect(me.Principal == "User:ann" && !me.Watches && !me.Administers, "found %+v", me))
	must(t, expect(topics.Total == 2 && topics.Topics[1].Groups == 0 && topics.Topics[1].Policy == nil && topics.Sum.Told <= 9 && get[api.Groups](t, r, "ann", "/groups").Total == 0, "she sees %+v", topics))
	must(t, expect(get[api.Transactions](t, r, "ann", "/transactions").Total == 0, "she sees the transactions of others"))
	for _, path := range []string{"", "/messages", "/replay", "/export"} {
		r.answers(t, http.StatusNotFound, "ann", "GET /topics/odd"+path, "")
	}
	for request, body := range map[string]string{
		"GET /cluster": "", "POST /scrub": "", "GET /configs": "", "GET /users": "", "GET /acls": "", "GET /limits": "",
		"GET /topics/flights/messages": "", "GET /topics/flights/export": "", "GET /topics/flights/export?format=parquet": "", "GET /topics/flights/configs": "",
		"POST /topics/earthquakes/messages": "", "DELETE /topics/flights": "", "POST /topics/flights/roll": "", "POST /topics/earthquakes/empty": "", "POST /topics": `{"name": "hers"}`,
		"GET /groups/analysts": "", "GET /groups/analysts/reset?topic=flights&to=end": "", "DELETE /groups/analysts": "",
		"PUT /users/admin": `{"password": "hers"}`, "DELETE /users/admin": "", "POST /acls": rule("ALL", "*", "*"),
	} {
		r.answers(t, http.StatusForbidden, "ann", request, body)
	}
	for user, want := range map[string]int{"ann": http.StatusForbidden, "admin": http.StatusOK} {
		for _, path := range []string{"/metrics", "/debug/pprof/heap"} {
			status, _ := r.send(t, user, "GET "+path, "")
			must(t, expect(status == want, "%s as %s: found %d", path, user, status))
		}
	}
	r.do(t, "POST /scrub", "")
	r.do(t, "POST /acls/delete", rule("DESCRIBE", "flights", "*"))
	r.do(t, "DELETE /users/ann", "")
	until(t, func() error {
		status, _ := r.call(t, "ann", "GET /session", "")
		return expect(status == http.StatusUnauthorized, "a deleted user gets %d", status)
	})
	until(t, func() error {
		var log []byte
		for _, node := range []string{"1", "2", "3"} {
			lines, _ := os.ReadFile(filepath.Join(r.dir, node, "audit.log"))
			log = append(log, lines...)
		}
		return expect(regexp.MustCompile(`User:admin.*127.0.0.1.*thermocline-console.*DeleteTopics.*notes`).Match(log) && regexp.MustCompile(`User:admin.*POST /scrub`).Match(log), "the audit log:\n%s", log)
	})
}

func (r *rig) command(t *testing.T, cmd *cobra.Command, args ...string) (string, error) {
	var out strings.Builder
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetOut(&out)
	cmd.SetArgs(append(args, "--http", "127.0.0.1:1,"+r.url, "--user", "admin", "--password-file", filepath.Join(r.dir, "password")))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// The one port tells of all brokers, and the history of lags outlives one.
func (r *rig) brokerGoes(t *testing.T) {
	await(t, r, "/cluster", func(c survey.Cluster) bool {
		return !c.Health.Grave() && len(c.Shards) == 3 && c.Brokers[2].Log != nil && slices.ContainsFunc(c.Beats, func(f survey.Flow) bool { return f.In > 0 && f.AckP99 > 0 })
	})
	until(t, func() error {
		out, err := r.command(t, console.ScrubCommand(), "--dry-run", "--output", "json")
		var result api.ScrubResult
		return expect(err == nil && json.Unmarshal([]byte(out), &result) == nil && result.DryRun && len(result.Shards) == 3, "scrub: %v\n%s", err, out)
	})
	out, err := r.command(t, console.OKToStopCommand(), "3", "--wait")
	must(t, expect(err == nil && strings.Contains(out, "Broker 3 can be stopped"), "ok-to-stop: %v\n%s", err, out))
	r.do(t, "GET /brokers/3/ok-to-stop", "")
	r.do(t, "POST /bundle", "")
	r.answers(t, http.StatusNotFound, "admin", "GET /brokers/9/ok-to-stop", "")

	r.do(t, "GET /cluster", "") // This survey is recent, and must not decide.
	must(t, r.stop[2]())
	out, err = r.command(t, console.OKToStopCommand(), "2")
	must(t, expect(strings.Contains(fmt.Sprint(err), "do not stop broker 2 now"), "ok-to-stop right after another stop: %v\n%s", err, out))
	until(t, func() error {
		out, err := r.command(t, console.OKToStopCommand(), "2")
		return expect(strings.Contains(fmt.Sprint(err), "do not stop broker 2 now: broker 3 is down"), "ok-to-stop: %v\n%s", err, out)
	})
	until(t, func() error {
		out, err := r.command(t, console.StatusCommand())
		return expect(strings.HasPrefix(fmt.Sprint(err), "Broker 3 is down") && strings.Contains(out, "Start it again") && strings.Count(out, "2 of 3") == 3, "status: %v\n%s", err, out)
	})
	await(t, r, "/topics?find=flights", func(l api.Topics) bool { return *l.Topics[0].Replication == api.Replication{InSync: 2, Replicas: 3} })
	await(t, r, "/groups/analysts", func(g api.GroupDetail) bool {
		return len(g.History) == 1 && len(g.History[0]) > 0 && g.History[0][len(g.History[0])-1].Records == inMarch
	})
	must(t, expect(len(r.readAll(t, "/topics/flights/messages?from=start&key=ORD")) == fromORD, "records are missing"))
}
