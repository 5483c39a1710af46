package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/cli"
	"thermocline/ingest/group"
	"thermocline/ingest/restore"
	"thermocline/localstack/s3/habits"
	"thermocline/metadata/settings"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// executeSaying runs a command with a standard error of the caller's.
func executeSaying(ctx context.Context, stderr io.Writer, args ...string) error {
	cmd := root()
	cmd.SetOut(io.Discard)
	cmd.SetErr(stderr)
	cmd.SetArgs(args)
	return cmd.ExecuteContext(ctx)
}

func TestTheDrillAndAVerificationWarnOfARuleThatDeletesInTheCopy(t *testing.T) {
	const rule = "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>"

	site := startSiteWithARecord(t)
	defer site.stop(t)

	front := httptest.NewServer(habits.New(site.server, habits.Habits{Lifecycle: rule}))
	defer front.Close()
	copied := "minio://" + front.Listener.Addr().String() + "/thermocline/copy"
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)

	for _, command := range [][]string{
		{"store", "copy", "--from", site.bucket, "--to", copied, "--verify"},
		{"promote", "--store", copied, "--drill"},
	} {
		var said strings.Builder
		if err := executeSaying(t.Context(), &said, command...); err != nil || !strings.Contains(said.String(), "after 30 days") {
			t.Errorf("%s: expected a warning of the rule, found %v and %q", command, err, &said)
		}
	}
}

// recordUnswept changes a copy's state as a copier does that fails to delete.
func recordUnswept(ctx context.Context, url string, since time.Time) (err error) {
	store, err := openExisting(ctx, url)
	if err != nil {
		return err
	}
	defer closing(&err, func() error { return object.Close(store) })

	mark, err := marker.Read(ctx, store)
	if err != nil {
		return err
	}

	key, body := restore.CopyStateKey(mark.Cluster), make([]byte, 1<<20)
	n, err := store.GetRange(ctx, key, 0, body)
	if err != nil {
		return err
	}

	var state restore.CopyState
	if err := json.Unmarshal(body[:n], &state); err != nil {
		return err
	}
	state.Newest().UnsweptSince = since

	if body, err = json.Marshal(state); err != nil {
		return err
	}
	return store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
}

func TestTheDrillWarnsOfACopierThatFailsToDelete(t *testing.T) {
	copied := "file://" + copyOfACluster(t)
	if err := recordUnswept(t.Context(), copied, time.Now().Add(-time.Hour)); err != nil {
		t.Fatal(err)
	}

	var said strings.Builder
	if err := executeSaying(t.Context(), &said, "promote", "--store", copied, "--drill"); err != nil || !strings.Contains(said.String(), "keeps erased records") {
		t.Errorf("expected a drill that passes with a warning, found %v and %q", err, &said)
	}
}

// interruptAt is a standard error that interrupts a command at some words.
type interruptAt struct {
	words     string
	interrupt func()
}

func (i interruptAt) Write(line []byte) (int, error) {
	if strings.Contains(string(line), i.words) {
		i.interrupt()
	}
	return len(line), nil
}

// main replaces the words of any other error that comes of a signal.
func TestAnInterruptedPlannedPromotionSaysWhichSiteTakesWrites(t *testing.T) {
	site, copied := startSiteWithARecord(t), "file://"+t.TempDir()
	defer site.stop(t)
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	err := executeSaying(ctx, interruptAt{"asked to refuse writes", interrupt}, "promote", "--store", copied, "--planned", "--old-store", site.bucket)
	if !errors.As(err, new(cli.Interrupted)) || !strings.Contains(err.Error(), "the old site takes writes again") {
		t.Errorf("expected an interruption that says who takes writes, found %T: %v", err, err)
	}
}

func TestASuddenPromotionSaysWhatItsTableDoesNot(t *testing.T) {
	var said strings.Builder
	if err := executeSaying(t.Context(), &said, "promote", "--store", "file://"+copyOfACluster(t), "--force", "--max-age", "1h"); err != nil {
		t.Fatal(err)
	}

	for _, words := range []string{"--max-age counts only with --drill", "counts lost results as written"} {
		if !strings.Contains(said.String(), words) {
			t.Errorf("expected %q, found %s", words, &said)
		}
	}
}

// The first run may have been killed before its report.
func TestASecondRunOfAPromotionNamesItsGaps(t *testing.T) {
	copied := copyOfACluster(t)
	promoting := []string{"promote", "--store", "file://" + copied, "--force"}

	segments, err := filepath.Glob(filepath.Join(copied, "*", "segments", "*", "*"))
	for _, path := range segments {
		err = errors.Join(err, os.Remove(path))
	}
	if err != nil {
		t.Fatal(err)
	}

	if _, err := execute(t, "", promoting...); err == nil {
		t.Fatal("expected the first run to fail for its gap")
	}

	var said strings.Builder
	if err := executeSaying(t.Context(), &said, promoting...); err == nil || !strings.Contains(said.String(), "GAP  flights/0") {
		t.Errorf("expected a failure that names the gap, found %v and %s", err, &said)
	}
}

func TestOffsetsAreCalledRecordsOnlyBeforeAnySkip(t *testing.T) {
	copied := "file://" + copyOfACluster(t)
	restoring := []string{"restore", "--store", copied, "--dry-run"}

	if out := mustCLI(t, "", restoring...); !strings.Contains(out, "RECORDS") {
		t.Errorf("before a promotion: expected the heading RECORDS, found %s", out)
	}

	for range 2 { // The second run changes nothing.
		mustCLI(t, "", "promote", "--store", copied, "--force")
	}
	if out := mustCLI(t, "", restoring...); !strings.Contains(out, "OFFSETS") || strings.Contains(out, "RECORDS") {
		t.Errorf("after a promotion: expected the heading OFFSETS, found %s", out)
	}
}

func TestAGroupsOffsetIsCalledLostOnlyAfterALoss(t *testing.T) {
	for lossless, words := range map[bool]string{false: "which is lost", true: "which was beyond the end of the log"} {
		report := returning{Lossless: lossless, hasAllRecords: lossless, Offsets: []group.CutOffset{{Group: "g", Topic: "t", From: 9, To: 5}}}

		var out strings.Builder
		if err := report.table(&out, true); err != nil || !strings.Contains(out.String(), words) {
			t.Errorf("expected %q, found %v and %s", words, err, &out)
		}
	}
}

func TestADryRunAndAPromotionBothWarnOfSnapshots(t *testing.T) {
	site, copied := startSiteWithARecord(t), "file://"+t.TempDir()
	mustCLI(t, "", "topic", "create", "long", "-p", "1", "-b", site.broker, "-c", settings.TableValues+"=text", "-c", settings.TableSnapshots+"=86400000")
	mustCLI(t, "row\n", "produce", "long", "-q", "-b", site.broker)
	mustCLI(t, "", "topic", "roll", "long", "--wait", "-b", site.broker)
	checkpointWith(t, site.bucket, site.broker, "long", "row\n")
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)
	site.stop(t)

	for _, how := range []string{"--dry-run", "--force"} {
		var said strings.Builder
		if err := executeSaying(t.Context(), &said, "promote", "--store", copied, how); err != nil || !strings.Contains(said.String(), "time travel begins anew") {
			t.Errorf("%s: expected a warning, found %v and %s", how, err, &said)
		}
	}
}

func TestAPlannedPromotionIsNotLosslessWithoutATablesHistory(t *testing.T) {
	site := startSiteWithARecord(t, "--set", "log.cleaner.backoff.ms=500", "--set", "restore.age.ms=1000")
	copied := "file://" + t.TempDir()
	defer site.stop(t)

	mustCLI(t, "", "topic", "create", "keys", "-p", "1", "-b", site.broker, "-c", settings.TableValues+"=text", "-c", "cleanup.policy=compact", "-c", "max.compaction.lag.ms=1000")
	mustCLI(t, "old\nnew\n", "produce", "keys", "--key", "k", "-q", "-b", site.broker)
	mustCLI(t, "", "topic", "roll", "keys", "--wait", "-b", site.broker)
	checkpointWith(t, site.bucket, site.broker, "keys", "new\n")
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)

	out, said, err := promoteAsPlanned(t, site, copied)
	if err != nil || !strings.Contains(said, "the earlier rows of the tables keys") {
		t.Errorf("expected its last words to name the table keys, found %v and %s", err, said)
	}

	var report returning
	if err := json.Unmarshal([]byte(out), &report); err != nil || report.Lossless || strings.Join(report.Changelogs, ",") != "keys" {
		t.Errorf("expected the table keys as a loss, found %v and %s", err, out)
	}
}

// promoteAsPlanned returns the report in JSON, and standard error.
func promoteAsPlanned(t *testing.T, site siteWithARecord, copied string) (report, said string, _ error) {
	var stdout, stderr strings.Builder
	cmd := root()
	cmd.SetOut(&stdout)
	cmd.SetErr(&stderr)
	cmd.SetArgs([]string{"promote", "--store", copied, "--planned", "--old-store", site.bucket, "-o", "json"})

	err := cmd.ExecuteContext(t.Context())
	return stdout.String(), stderr.String(), err
}

func TestAReportNamesATablesHistoryAsLost(t *testing.T) {
	report := returning{hasAllRecords: true, Changelogs: []string{"keys"}}

	var out strings.Builder
	if err := report.table(&out, true); err != nil || !strings.Contains(out.String(), "the earlier rows of the tables keys") {
		t.Errorf("expected the table keys as a loss, found %v and %s", err, &out)
	}
}

func TestAPlannedPromotionWithAGapIsNotLossless(t *testing.T) {
	site, copied := startSiteWithARecord(t), "file://"+t.TempDir()
	defer site.stop(t)
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)

	if err := errors.Join(deleteSnapshots(t.Context(), site.bucket), deleteSnapshots(t.Context(), copied)); err != nil {
		t.Fatal(err)
	}

	report, said, err := promoteAsPlanned(t, site, copied)
	if err == nil || strings.Contains(report, "lossless") || !strings.Contains(said, "promoted, with gaps") {
		t.Errorf("expected a promotion with gaps, found %v, %s and %s", err, report, said)
	}
}

func deleteSnapshots(ctx context.Context, url string) (err error) {
	store, err := openExisting(ctx, url)
	if err != nil {
		return err
	}
	defer closing(&err, func() error { return object.Close(store) })

	var snapshots []string
	err = store.List(ctx, "", "", func(i object.Info) bool {
		if strings.Contains(i.Key, "/snapshots/") {
			snapshots = append(snapshots, i.Key)
		}
		return true
	})
	if err == nil {
		_, err = store.Delete(ctx, snapshots)
	}
	return err
}
