//go:build stores

package stores

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/restore"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// twoSites are two MinIO servers with a bucket each. The URLs have the keys of users with the manual's policies.
type twoSites struct {
	first, second             site
	firstBucket, secondBucket string
	// writeFirst is the brokers' store.url, and readFirst the copier's source.
	writeFirst, readFirst string
	// writeSecond is the copier's destination, and readSecond the brokers' store.copy.url.
	writeSecond, readSecond string
}

func startTwoSites(t *testing.T) twoSites {
	access, secret := processes.Credentials()
	t.Setenv("MINIO_ACCESS_KEY", access)
	t.Setenv("MINIO_SECRET_KEY", secret)

	s := twoSites{first: start(t, "minio"), second: start(t, "minio")}
	s.firstBucket, s.secondBucket = s.first.newBucket(t), s.second.newBucket(t)

	as := func(at site, bucket, policy string) string {
		return at.url(bucket, "prod", "credentials="+at.keys(t, bucket, policy))
	}
	s.writeFirst, s.readFirst = as(s.first, s.firstBucket, "broker.json"), as(s.first, s.firstBucket, "reader.json")
	s.writeSecond, s.readSecond = as(s.second, s.secondBucket, "broker.json"), as(s.second, s.secondBucket, "reader.json")
	return s
}

// TestCopy backs a cluster up to a second MinIO, empties the first one, and restores from the copy.
func TestCopy(t *testing.T) {
	s := startTwoSites(t)
	c := startCluster(t, 3, map[string]string{
		"store.url": s.writeFirst, "store.copy.url": s.readSecond, "tiering.segment.bytes": "1MiB", "tiering.segment.ms": "2s", "restore.age.ms": "10s",
	})
	servers := "--bootstrap-server=" + strings.Join(c.Bootstrap(), ",")
	run(t, "topic", "create", "kept", "expiring", "--partitions", "6", servers)
	written := produce(t, c, 200_000)
	run(t, "topic", "roll", "kept", "--wait", servers)
	run(t, "topic", "roll", "expiring", "--wait", servers)

	copyArgs := []string{"store", "copy", "--from", s.readFirst, "--to", s.writeSecond}
	t.Log(run(t, copyArgs...))
	must(t, faults.Until(within(t), "status has the copy's age", func() error {
		said, _ := processes.Command(within(t), binary, "status", "--http", strings.TrimPrefix(c.HTTP(0), "http://"))
		return errors.Join(contains(said, "old, with checkpoint"), positive("thermocline_store_copy_age_seconds", c.HTTP(0))())
	}))

	for i, b := range c.Brokers {
		must(t, errors.Join(b.Kill(), os.RemoveAll(c.DataDir(i))))
	}
	s.compareSpeed(t)

	// A directory is a destination, and then a source.
	directory, third := "file://"+t.TempDir(), s.second.url(s.second.newBucket(t), "prod")
	run(t, "store", "copy", "--from", s.readSecond, "--to", directory)
	run(t, "store", "copy", "--from", directory, "--to", third)
	same(t, "replayed from a copy's copy", written, run(t, "replay", "kept", "--quiet", "--format", recordFormat, "--store", third))

	drillFindsDamage(t, directory, len(written))

	s.first.mc(t, "rm", "--recursive", "--force", "store/"+s.firstBucket)
	refusal := func(words string) {
		said, err := processes.Command(within(t), binary, copyArgs...)
		if err == nil {
			t.Fatalf("expected a refusal, found %s", said)
		}
		must(t, contains(said+err.Error(), words))
	}
	refusal("has no cluster.json")
	must(t, contains(run(t, append(copyArgs, "--verify")...), "0 objects"))

	run(t, "restore", "--from", s.writeSecond, "--quiet", "1s")
	restored := startCluster(t, 3, map[string]string{"store.url": s.writeSecond})
	servers = "--bootstrap-server=" + strings.Join(restored.Bootstrap(), ",")
	same(t, "restored", written, run(t, "consume", "kept", "--until-end", "--quiet", "--format", recordFormat, servers))

	copyArgs[3] = third
	refusal("which `store copy` has not written")
}

// drillFindsDamage drills a copy in a directory, before and after one byte of each segment has changed.
func drillFindsDamage(t *testing.T, directory string, records int) {
	var passed struct{ Records int }
	said, err := exec.CommandContext(within(t), binary, "promote", "--store", directory, "--drill", "-o", "json").Output()
	must(t, errors.Join(err, json.Unmarshal(said, &passed)))
	if passed.Records < records {
		t.Errorf("the drill has read %d records, expected at least %d", passed.Records, records)
	}

	segments, err := filepath.Glob(strings.TrimPrefix(directory, "file://") + "/*/segments/*/*")
	must(t, err)
	for _, path := range segments {
		body, err := os.ReadFile(path)
		must(t, err)
		body[len(body)/4] ^= 1
		must(t, os.WriteFile(path, body, 0o600))
	}

	out, err := processes.Command(within(t), binary, "promote", "--store", directory, "--drill")
	must(t, contains(fmt.Sprint(out, err), "PROBLEM", "the drill has found"))
}

// compareSpeed has `store copy` and `mc mirror` take turns at a first copy of the same bucket.
func (s twoSites) compareSpeed(t *testing.T) {
	const turns, least = 5, 0.8
	access, secret := processes.Credentials()
	t.Setenv("MC_HOST_second", fmt.Sprintf("http://%s:%s@%s", access, secret, s.second.addr))

	var ratios []float64
	for range turns {
		ours, theirs := s.second.newBucket(t), s.second.newBucket(t)

		began := time.Now()
		run(t, "store", "copy", "--from", s.first.url(s.firstBucket, "prod"), "--to", s.second.url(ours, "prod"))
		between := time.Now()
		s.first.mc(t, "mirror", "--quiet", "store/"+s.firstBucket, "second/"+theirs)
		ourTime, theirTime := between.Sub(began), time.Since(between)

		ratios = append(ratios, theirTime.Seconds()/ourTime.Seconds())
		t.Logf("store copy: %v for %s; mc mirror: %v for %s", ourTime, s.second.usage(t, ours), theirTime, s.second.usage(t, theirs))
		s.second.mc(t, "rb", "--force", "store/"+ours, "store/"+theirs)
	}

	slices.Sort(ratios)
	if median := ratios[turns/2]; median < least {
		t.Errorf("a first copy is %.2f times as fast as mc mirror, expected at least %.1f", median, least)
	}
	t.Logf("a first copy against mc mirror: %.2f", ratios)
}

func (at site) usage(t *testing.T, bucket string) string {
	return strings.Join(strings.Fields(at.mc(t, "du", "store/"+bucket))[:3], " ")
}

// TestCopyKeepsUp measures, at default settings, how far a copy is behind, and what an idle copier asks. It takes nine minutes.
func TestCopyKeepsUp(t *testing.T) {
	const (
		recordsBehindMax, offsetsBehindMax = 45 * time.Second, 150 * time.Second
		idleRequestsMax                    = 60
		// An idle cluster has its last snapshots within two minutes, and counts as busy for three more.
		loadFor, settleFor, idleFor = 3 * time.Minute, 5 * time.Minute, time.Minute
	)

	s := startTwoSites(t)
	c := startCluster(t, 3, map[string]string{"store.url": s.writeFirst})
	run(t, "topic", "create", "kept", "--partitions", "1", "--bootstrap-server="+strings.Join(c.Bootstrap(), ","))

	from, to := object.NewCounted(open(t, s.readFirst)), object.NewCounted(open(t, s.writeSecond))
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()

	first := make(chan struct{})
	copied := sync.OnceFunc(func() { close(first) })
	copier := restore.NewCopier(restore.CopyOptions{From: from, To: to, Say: t.Logf})
	following.Go(func() {
		defer copied()
		if err := copier.Follow(ctx, func(restore.CopyPoint) { copied() }); ctx.Err() == nil {
			t.Error(err)
		}
	})
	<-first

	records, offsets := behindUnderLoad(t, c, open(t, s.readSecond), loadFor)
	t.Logf("at most, records were %v behind, and a group's offsets %v", records, offsets)
	if records > recordsBehindMax || offsets > offsetsBehindMax {
		t.Errorf("expected at most %v and %v", recordsBehindMax, offsetsBehindMax)
	}

	requests := func() (n int64) {
		for _, op := range object.Ops {
			n += from.Stats()[op].Calls + to.Stats()[op].Calls
		}
		return n
	}
	sleep.For(ctx, settleFor)
	before := requests()
	sleep.For(ctx, idleFor)

	idle := requests() - before
	t.Logf("an idle copier has sent %d requests in %v", idle, idleFor)
	if idle > idleRequestsMax {
		t.Errorf("expected at most %d", idleRequestsMax)
	}
}

// behindUnderLoad writes a record and commits its offset each second, and plans a restore from the copy each time.
// It returns the greatest age of a record, and of a commit, that such a restore lacked.
func behindUnderLoad(t *testing.T, c *processes.Cluster, backup object.Store, lasting time.Duration) (records, offsets time.Duration) {
	ctx := t.Context()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...))
	must(t, err)
	defer cl.Close()

	var acknowledged []time.Time // by offset
	for end := time.Now().Add(lasting); time.Now().Before(end); sleep.For(ctx, time.Second) {
		must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "kept", Value: []byte("x")}).FirstErr())
		acknowledged = append(acknowledged, time.Now())

		var next kadm.Offsets
		next.AddOffset("kept", 0, int64(len(acknowledged)), -1)
		must(t, kadm.NewClient(cl).CommitAllOffsets(ctx, "readers", next))

		now := time.Now()
		logEnd, committed := restorable(t, backup)
		if logEnd < len(acknowledged) {
			records = max(records, now.Sub(acknowledged[logEnd]))
		}
		if committed < len(acknowledged) {
			offsets = max(offsets, now.Sub(acknowledged[committed]))
		}
	}
	return records, offsets
}

// restorable returns the end of the only partition, and the only group's offset, after a restore.
func restorable(t *testing.T, backup object.Store) (logEnd, committed int) {
	plan, err := restore.Look(t.Context(), restore.Options{Store: backup})
	must(t, err)
	if len(plan.Gaps) > 0 {
		t.Fatalf("a restore from the copy has gaps: %v", plan.Gaps)
	}

	partitions, err := plan.Partitions(t.Context(), backup)
	must(t, err)
	for _, p := range partitions {
		if p.Topic == "kept" {
			logEnd = int(p.End)
		}
	}

	for _, s := range plan.Shards {
		for slot := range uint32(journal.FirstTransactions) {
			for key, value := range s.State.Slot(slot).All() {
				if at, ok := group.ReadPosition(key, value); ok {
					committed = int(at.Offset)
				}
			}
		}
	}
	return logEnd, committed
}
