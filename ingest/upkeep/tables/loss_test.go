package tables

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest"
	"thermocline/ingest/access"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	rowstore "thermocline/metadata/memory"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// configCluster is as much of a cluster as the handlers of configs need.
type configCluster struct {
	*ingesttest.Cluster
	otherCalls
}

type otherCalls struct{ ingest.Cluster }

func (c configCluster) Replica(id metadata.ShardID) (ingest.Replica, bool) {
	return c.Cluster.Replica(id)
}

func (configCluster) ConfigVersion() int64                 { return 0 }
func (configCluster) StateVersion() int                    { return 0 }
func (configCluster) CoordinatorSlots() []metadata.ShardID { return nil }

func (configCluster) DynamicConfig(metadata.ConfigKind, string) metadata.DynamicConfig {
	return metadata.DynamicConfig{}
}

func (c configCluster) FindTopic(_ context.Context, name string) (*metadata.Topic, error) {
	row, _ := c.Find(name)
	return row, nil
}

func (c configCluster) AlterTopic(_ context.Context, _ metadata.TopicID, _ int64, config map[string]string) error {
	row := newTopic(1, "")
	row.Config = config

	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.Rows[row.ID] = row
	return nil
}

// serveConfigs starts a broker's handlers, which count in the table of p, and returns a client of theirs.
func serveConfigs(p *people) (configCluster, *kgo.Broker) {
	rows := rowstore.New()
	view, err := metadata.OpenView(p.Context(), rows, metadata.ViewOptions{})
	must(p, err)

	cfg := ingest.NewConfig(nil)
	cfg.Access = access.New(access.Options{Store: rows, View: view, Settings: settings.NewValues(nil, nil, nil), Logger: slog.New(slog.DiscardHandler)})

	cluster := configCluster{Cluster: ingesttest.NewCluster(1)}
	server, err := ingest.NewServer(cfg, cluster, cluster, ingesttest.NewCold(), nil, nil)
	must(p, err)
	server.UseTables(func(ctx context.Context, t *metadata.Topic, r settings.TableRemoval) (settings.TableLoss, error) {
		return countLoss(ctx, p.writer, t, r)
	})

	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(p, err)
	go func() { _ = server.Serve(l, wire.Listener{}) }() // It ends with Close.

	// This cluster cannot respond to Metadata, which the client would send by itself after five minutes.
	client, err := kgo.NewClient(kgo.SeedBrokers(l.Addr().String()), kgo.ClientID("thermocline-cli"), kgo.DisableClientMetrics(), kgo.MetadataMaxAge(time.Hour))
	must(p, err)
	p.Cleanup(func() {
		client.Close()
		view.Close()
		must(p, errors.Join(server.Close(context.Background()), rows.Close()))
	})
	return cluster, client.SeedBrokers()[0]
}

// The rows of an archive, by offset. Its topic has only the last.
const (
	rowOfLastYear = iota
	rowOfLastMonth
	rowReplaced
	rowOfDeletedKey
	rowTombstone
	rowOfYesterday
	rowInTopic
)

const oneDay = 24 * time.Hour

// newArchive has a table with those rows. If that ignores deletions, a broker of 0.3.0 has noted one.
func newArchive(t *testing.T, config map[string]string) *people {
	p := newPeople(t, 0)
	p.deadline = nil
	*p.log = *newLog(1)
	p.topic.Config = config

	put := func(days time.Duration, key string, value []byte) {
		p.log.put(0, p.clock.Add(-days*oneDay).UnixMilli(), []byte(key), value)
	}
	put(365, "ann", []byte("v"))
	put(30, "bob", []byte("v"))
	put(30, "cy", []byte("v"))
	put(3, "dee", []byte("v"))
	settle(p, p.writer, p.topic, &p.progress) // An upsert table lists the replaced rows of this file in a delete file.
	put(2, "dee", nil)
	put(1, "cy", []byte("v"))
	put(0, "eve", []byte("v"))
	settle(p, p.writer, p.topic, &p.progress)

	p.log.start[0] = rowInTopic
	if config[EraseSetting] == "false" {
		config[settings.TableDeleted] = fmt.Sprint("0;0:", rowInTopic)
	}
	p.followTopic()
	return p
}

// followTopic does what the topic's settings ask of the topic, and then of its table.
func (p *people) followTopic() {
	topic := settings.NewValues(nil, nil, nil).Topic(p.topic.Config)
	if topic.Compacted {
		p.compactAll()
	}
	if topic.Deletes && topic.RetentionMs == 1 {
		p.log.start[0] = p.log.end(0)
	}

	if Enabled(p.topic) {
		p.live(2 * commitEvery)
	} else {
		must(p, p.drop(p.Context(), p.Prefix(p.topic)))
	}
}

// compactAll leaves the last record of each key, unless that is a tombstone.
func (p *people) compactAll() {
	values := map[string]int64{}
	for _, b := range p.log.batches[0] {
		_, err := batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool {
			delete(values, string(r.Key))
			if r.Value != nil {
				values[string(r.Key)] = b.BaseOffset() + int64(r.OffsetDelta)
			}
			return true
		})
		must(p, err)
	}

	last := slices.Collect(maps.Values(values))
	p.log.retain(p, 0, func(offset int64) bool { return slices.Contains(last, offset) })
	p.log.cleaned[0] = p.log.end(0)
}

func (p *people) offsetsOfRows() (offsets []int64) {
	v, err := p.load(p.Context(), p.Prefix(p.topic))
	must(p, err)
	if v.Current() == nil {
		return nil
	}

	rows, err := rowsOf(p.Context(), p.Bucket, p.Prefix(p.topic), v.Current(), map[string][]textRow{})
	must(p, err)
	for at := range rows {
		offsets = append(offsets, at.offset)
	}
	slices.Sort(offsets)
	return offsets
}

// rowsLostBy returns the rows that a copy of the table loses with another config.
func (p *people) rowsLostBy(config map[string]string) []int64 {
	left := p.copyWith(config).offsetsOfRows()
	return slices.DeleteFunc(p.offsetsOfRows(), func(offset int64) bool { return slices.Contains(left, offset) })
}

// copyWith returns a copy of the topic and its table that has followed another config.
func (p *people) copyWith(config map[string]string) *people {
	other := &people{T: p.T, store: memory.New(memory.Options{}), log: newLog(1), topic: newTopic(1, ""), clock: p.clock}
	other.log.batches[0], other.log.start[0], other.log.cleaned[0] = slices.Clone(p.log.batches[0]), p.log.start[0], p.log.cleaned[0]
	other.topic.Config = config
	other.writer = newWriter(p, other.store, other.log, &other.clock)

	content := make([]byte, 1<<16)
	for _, key := range p.store.Keys() {
		n, err := p.store.GetRange(p.Context(), key, 0, content)
		must(p, err)
		must(p, other.store.Put(p.Context(), key, bytes.NewReader(content[:n]), object.PutOptions{CRC32C: object.CRC32C(content[:n])}))
	}

	other.followTopic()
	return other
}

// A step gives a setting a value, or deletes it. purpose has the rows that it is meant to delete.
type step struct {
	name    string
	value   *string
	purpose []int64
}

func (s step) String() string {
	if s.value == nil {
		return "delete " + s.name
	}
	return s.name + "=" + *s.value
}

func everyStep(t *testing.T, now time.Time) []step {
	old := []int64{rowOfLastYear, rowOfLastMonth, rowReplaced}
	erased := []int64{rowOfDeletedKey, rowTombstone}
	all := slices.Concat(old, erased, []int64{rowOfYesterday, rowInTopic})
	week, lastWeek := fmt.Sprint((7 * oneDay).Milliseconds()), fmt.Sprint(now.Add(-7*oneDay).UnixMilli())

	purposes := map[string]map[string][]int64{
		settings.TableValues:       {"off": all, "bytes": nil, "text": nil, "schema": nil},
		settings.TableMode:         {settings.ModeAppend: nil, settings.ModeUpsert: nil, settings.ModeDebezium: nil},
		settings.TableRetention:    {"-2": all, "-1": nil, week: old},
		settings.TableStart:        {"-1": nil, lastWeek: old},
		settings.TableErase:        {"true": erased, "auto": nil, "false": nil},
		settings.TableAccepted:     {lastWeek: nil},
		settings.TableSnapshots:    {"60000": nil},
		settings.TableKeySubject:   {"s": nil},
		settings.TableValueSubject: {"s": nil},
		settings.TableDeleted:      {"0;0:100": nil},
		settings.TableOwner:        {"User:ann from 127.0.0.1": nil},
		"retention.ms":             {"1": nil},
		"cleanup.policy":           {"delete": nil, "compact": nil},
	}
	for _, s := range settings.OfTopics {
		if strings.HasPrefix(s.Name, settings.TableValues) && purposes[s.Name] == nil {
			t.Errorf("%s has no values in this test", s.Name)
		}
	}

	var steps []step
	for _, name := range slices.Sorted(maps.Keys(purposes)) {
		steps = append(steps, step{name: name})
		for _, value := range slices.Sorted(maps.Keys(purposes[name])) {
			steps = append(steps, step{name, &value, purposes[name][value]})
		}
	}
	return steps
}

func incrementally(steps []step) *kmsg.IncrementalAlterConfigsRequest {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
	for _, s := range steps {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: s.name, Value: s.value}
		if s.value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, change)
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
}

// replacing is the AlterConfigs of a client that writes some settings back, and leaves all others out.
func replacing(writtenBack map[string]string, steps []step) *kmsg.AlterConfigsRequest {
	config := map[string]*string{}
	for name, value := range writtenBack {
		config[name] = &value
	}
	for _, s := range steps {
		config[s.name] = s.value
	}

	resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
	for name, value := range config {
		if value != nil {
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: value})
		}
	}
	return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}}
}

// A trial sends requests to the topic of an archive, each to its first config.
type trial struct {
	*people
	cluster configCluster
	broker  *kgo.Broker
	// lost has the result of rowsLostBy for each config so far.
	lost map[string][]int64
}

// send returns the response, and the rows that the table loses by the request.
func (r *trial) send(request kmsg.Request) (kmsg.Response, []int64) {
	must(r, r.cluster.AlterTopic(r.Context(), r.topic.ID, 0, r.topic.Config))
	response, err := r.broker.Request(r.Context(), request)
	must(r, err)

	row, _ := r.cluster.Find("t")
	key := fmt.Sprint(row.Config)
	if _, known := r.lost[key]; !known {
		r.lost[key] = r.rowsLostBy(row.Config)
	}
	return response, r.lost[key]
}

func (r *trial) preview(steps []step) (loss settings.TableLoss) {
	request := incrementally(steps)
	request.ValidateOnly = true
	response, _ := r.send(request)

	response.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].UnknownTags.Each(func(_ uint32, text []byte) { must(r, json.Unmarshal(text, &loss)) })
	return loss
}

// check holds that no request with these steps deletes rows beside their purpose, and that the count is right.
func (r *trial) check(steps ...step) (lost []int64) {
	var purpose []int64
	for _, s := range steps {
		purpose = append(purpose, s.purpose...)
	}

	for _, request := range []kmsg.Request{replacing(nil, steps), replacing(r.topic.Config, steps), incrementally(steps)} {
		_, lost = r.send(request)
		if slices.ContainsFunc(lost, func(offset int64) bool { return !slices.Contains(purpose, offset) }) {
			r.Errorf("%v by %T: expected the table to lose at most the rows %v, found %v", steps, request, purpose, lost)
		}
	}

	loss := r.preview(steps)

	// Erasure takes further rows later, and so does the topic's own retention.
	uncounted := func(offset int64) bool {
		return offset == rowInTopic && loss.Rows < loss.TableRows || loss.Tombstones > 0 && (offset == rowOfDeletedKey || offset == rowTombstone)
	}
	least := len(slices.DeleteFunc(slices.Clone(lost), uncounted))
	if loss.Uncounted != "" || int(loss.Rows) < least || int(loss.Rows) > len(lost) {
		r.Errorf("%v: the table loses the rows %v, and the count is %+v", steps, lost, loss)
	}
	return lost
}

func TestRowsGoOnlyByAChangeWhosePurposeThatIs(t *testing.T) {
	for _, first := range []string{
		"=text .retention.ms=-1",
		"=text .retention.ms=-1 .erase=false",
		"=text .retention.ms=315360000000 .erase=false compact",
		"=text .mode=upsert .erase=false",
		"=schema .mode=debezium compact",
	} {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			config := map[string]string{}
			for word := range strings.FieldsSeq(first) {
				if name, value, ofTable := strings.Cut(word, "="); ofTable {
					config[settings.TableValues+name] = value
				} else {
					config["cleanup.policy"] = "compact,delete"
				}
			}

			r := trial{people: newArchive(t, config), lost: map[string][]int64{}}
			r.cluster, r.broker = serveConfigs(r.people)

			var everLost []int64
			steps := everyStep(t, r.clock)
			for i, a := range steps {
				everLost = append(everLost, r.check(a)...)
				for _, b := range steps[:i] {
					if a.name != b.name {
						everLost = append(everLost, r.check(a, b)...)
					}
				}
			}

			if !slices.Contains(everLost, rowOfLastYear) {
				t.Errorf("no change has deleted the oldest row, so those that are meant to do not work")
			}
		})
	}
}

// erasureSteps are the changes that decide on erasure, at once or by the past that they give the topic.
func erasureSteps(t *testing.T, now time.Time) []step {
	steps := slices.DeleteFunc(everyStep(t, now), func(s step) bool {
		return !slices.Contains([]string{settings.TableErase, "cleanup.policy", "retention.ms"}, s.name)
	})
	return append(steps, step{name: "cleanup.policy", value: new("compact,delete")})
}

// checkErasure holds that only a step which names erasure or compaction deletes rows, and just as many as were counted.
// It returns the config that the step leaves.
func (r *trial) checkErasure(past string, s step) map[string]string {
	asks := s.value != nil && (s.name == settings.TableErase && *s.value != "false" || strings.Contains(*s.value, "compact"))
	loss := r.preview([]step{s})
	counted := int(loss.Rows + loss.Erased)

	forgetful := maps.Clone(r.topic.Config)
	delete(forgetful, settings.TableErase)
	if _, lost := r.send(replacing(forgetful, []step{s})); !asks && len(lost) > 0 {
		r.Errorf("%s: %v by a request that leaves %s out deletes the rows %v", past, s, settings.TableErase, lost)
	}

	for _, request := range []kmsg.Request{replacing(r.topic.Config, []step{s}), incrementally([]step{s})} {
		if _, lost := r.send(request); len(lost) != counted || !asks && len(lost) > 0 || loss.Uncounted != "" {
			r.Errorf("%s: %v by %T deletes the rows %v, and the count is %+v", past, s, request, lost, loss)
		}
	}

	row, _ := r.cluster.Find("t")
	return row.Config
}

// state tells two topics apart if their tables may go on differently.
func (p *people) state() string {
	return fmt.Sprint(p.topic.Config, p.log.start, p.log.cleaned, p.log.end(0), p.offsetsOfRows(), p.progress.erasure.Cleaned, p.progress.erasure.Spared)
}

// What a table erases depends on its topic's past, so this tries each change after each sequence of up to three events.
func TestRowsGoOnlyAsCountedAfterAnyPast(t *testing.T) {
	type history struct {
		*people
		events string
	}

	for _, first := range []string{"auto", "true", "false"} {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			p := newArchive(t, map[string]string{settings.TableValues: "text", settings.TableRetention: "-1", settings.TableErase: first})
			delete(p.topic.Config, settings.TableDeleted)
			cluster, broker := serveConfigs(p)

			seen, level := map[string]bool{}, []history{{p, first}}
			for range 4 {
				var next []history
				add := func(p *people, events string) {
					if state := p.state(); !seen[state] {
						seen[state], next = true, append(next, history{p, events})
					}
				}

				for _, h := range level {
					*p.writer = *newWriter(t, h.store, h.log, &h.clock) // The handlers count with this one.
					r := trial{people: h.people, cluster: cluster, broker: broker, lost: map[string][]int64{}}
					for _, s := range erasureSteps(t, p.clock) {
						add(h.copyWith(r.checkErasure(h.events, s)), fmt.Sprint(h.events, ", ", s))
					}

					deleted := h.copyWith(h.topic.Config)
					deleted.log.put(0, p.clock.UnixMilli(), []byte("bob"), nil)
					deleted.live(commitEvery) // Compaction and retention wait for the table.
					add(deleted.copyWith(h.topic.Config), h.events+", a tombstone")
				}
				level = next
			}
		})
	}
}

func TestATombstoneAfterTheLastCompactionErasesNothing(t *testing.T) {
	for name, start := range map[string]int64{"the topic has it": 4, "retention has taken it": 5} {
		p := newPeople(t, time.Hour)
		p.topic.Config[settings.TableRetention] = "-1"
		p.live(time.Minute)
		p.compact()
		p.write("bob", tombstone)
		p.live(time.Minute)

		p.log.start[0] = start
		p.live(time.Hour)
		if p.values() != "first second tombstone" {
			t.Errorf("%s: expected only the rows of ann to go, and the table has %s", name, p.values())
		}
	}
}

func TestErasureThatCannotBeCountedIsStillAnnounced(t *testing.T) {
	p := newArchive(t, map[string]string{settings.TableValues: "text", settings.TableRetention: "-1", settings.TableErase: "false", "cleanup.policy": "compact"})
	after := maps.Clone(p.topic.Config)
	after[settings.TableErase] = "true"
	removal := settings.NewValues(nil, nil, nil).TableRemoval(p.topic.Config, after)

	p.maxPassKeys = 0
	if loss, err := countLoss(t.Context(), p.writer, p.topic, removal); err != nil || loss.Tombstones != 1 || loss.Erased != 0 {
		t.Errorf("with too many keys, expected only the tombstones, found %+v: %v", loss, err)
	}

	p.write("bob", tombstone)
	p.write("eve", "v")
	p.followTopic()
	if loss, err := countLoss(t.Context(), p.writer, p.topic, removal); !errors.Is(err, errLacksTombstone) {
		t.Errorf("with a tombstone that the table has missed, expected no count, found %+v: %v", loss, err)
	}
}

func TestCompactionErasesBehindOlderTombstonesOnlyIfAskedTo(t *testing.T) {
	p := newArchive(t, map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"})

	for setting, want := range map[string][]int64{"auto": nil, "true": {rowOfDeletedKey, rowTombstone}} {
		config := maps.Clone(p.topic.Config)
		config["cleanup.policy"], config[EraseSetting] = "compact,delete", setting

		if lost := p.rowsLostBy(config); !slices.Equal(lost, want) {
			t.Errorf("with %s: expected the table to lose the rows %v, found %v", setting, want, lost)
		}
	}
}

func TestACountReadsOnlyTheFilesThatStraddleItsBound(t *testing.T) {
	p := newUpserts(t)
	p.fileBytes, p.largeBytes = 1, 1 // No files are merged.

	began := p.clock.UnixMilli()
	for file := range int64(3) {
		for row := range int64(10) {
			p.log.put(0, began+10*file+row, fmt.Append(nil, file, row), []byte("v"))
		}
		settle(t, p.writer, p.topic, &p.progress)
	}
	p.log.put(0, -1, fmt.Append(nil, 0, 1), []byte("replaces a row of the first file"))
	p.log.put(0, -1, fmt.Append(nil, 1, 1), []byte("and one of the second"))
	settle(t, p.writer, p.topic, &p.progress)

	reads := &dataReads{Store: p.store, keys: map[string]bool{}}
	p.Store = reads
	for after, want := range map[int64]struct{ rows, files int }{0: {0, 0}, 9: {8, 1}, 10: {9, 0}, 15: {13, 1}, 30: {28, 0}} {
		clear(reads.keys)
		next := settings.TableOf(p.topic.Config)
		next.StartMs = began + after

		loss, err := countLoss(t.Context(), p.writer, p.topic, settings.TableRemoval{Expired: true, Next: next})
		if err != nil || loss.Rows != int64(want.rows) || loss.TableRows != 30 || len(reads.keys) != want.files {
			t.Errorf("%d ms later: expected %+v, found %+v from %v: %v", after, want, loss, reads.keys, err)
		}
	}
}

// dataReads notes which data files are read.
type dataReads struct {
	object.Store
	keys map[string]bool
}

func (d *dataReads) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if strings.HasSuffix(key, ".parquet") && !strings.HasSuffix(key, "-deletes.parquet") {
		d.keys[key] = true
	}
	return d.Store.GetRange(ctx, key, at, p)
}
