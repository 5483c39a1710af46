package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/ingest/replay"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

const (
	// returnBytes are on their way into the cluster at most.
	returnBytes = 64 << 20
	// returnBatch is below what a broker takes by default.
	returnBatch = 1 << 20
)

// restoreTopic brings one topic back into a cluster that runs: it reads it as replay does,
// and publishes it anew, with partitions, timestamps, keys and headers. at is the time to
// go back to; zero: the newest that the bucket knows of.
func restoreTopic(cmd *cobra.Command, c *cli.Cluster, store object.Store, name string, at time.Time, dryRun bool) error {
	ctx, said := cmd.Context(), cmd.ErrOrStderr()
	var topic *replay.Topic
	var err error
	if at.IsZero() {
		topic, at, err = replay.FindDeleted(ctx, store, name)
	} else {
		topic, err = replay.FindListed(ctx, store, name, at)
	}
	if topic == nil && (err == nil || errors.Is(err, replay.ErrNoTopic)) { // at a time, or too new for a cut
		topic, err = replay.Find(ctx, store, name, at)
	}
	if err != nil {
		return err
	}
	if !at.IsZero() {
		fmt.Fprintf(said, "topic %s as it was at %s\n", cli.Shown(name), clock(at))
	}
	if !slices.ContainsFunc(topic.Partitions, func(p replay.Partition) bool { return p.LogStart < p.TieredEnd }) {
		fmt.Fprintln(said, "It had no uploaded records then. If it had any before, --to names an earlier time.")
	}
	const unuploaded = "warning: only uploaded records return, and a deletion uploads nothing. Those of the last tiering.segment.ms (30 s by default) " +
		"before the deletion or that time may be missing, and more if the store was unavailable.\n" +
		"warning: records that were trimmed in the last minutes before that may return. Trim them again.\n"
	_, _ = fmt.Fprint(said, unuploaded) // The records do not depend on it.

	if settings.TableOf(topic.Config).Outlives() {
		const warning = "warning: the table of %[1]s does not get back the rows that the topic no longer had. " +
			"Copy them while this topic can still be restored: thermocline table export %[1]s/%[2]x --store URL --output DIRECTORY\n"
		_, _ = fmt.Fprintf(said, warning, cli.Shown(name), topic.ID[:]) // The records do not depend on it.
	}

	var inForce map[string]string
	back := &returned{moves: map[int32]*offsetMove{}, bytes: map[int32]int64{}, counted: make(chan struct{}, 1)}
	asking, err := c.Client(ctx)
	switch {
	case err == nil:
		defer asking.Close()
		inForce, err = prepareTopic(cmd, asking, store, topic, back, dryRun)
	case dryRun:
		fmt.Fprintf(said, "Whether the cluster would take them is not known: %v\n", err)
		err = nil
	}
	if err != nil {
		return err
	}
	if inForce["message.timestamp.type"] == "LogAppendTime" {
		const warning = "warning: with message.timestamp.type=LogAppendTime the records get the time of the restore. " +
			"To keep their times, create topic %s first with CreateTime, and alter it afterwards\n"
		_, _ = fmt.Fprintf(said, warning, cli.Shown(name)) // The records do not depend on it.
	}
	if dryRun {
		for _, p := range topic.Partitions {
			if p.LogStart < p.TieredEnd {
				fmt.Fprintf(cmd.OutOrStdout(), "%s/%d  offsets %d to %d would return\n", cli.Shown(name), p.Number, p.LogStart, p.TieredEnd-1)
			}
		}
		return tellLost(said, topic, nil)
	}

	cl, err := c.Client(ctx, kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.WithHooks(back),
		kgo.MaxBufferedBytes(returnBytes), kgo.ProducerBatchMaxBytes(batchLimit(inForce)), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()

	if !at.IsZero() {
		cmd.PrintErrf("If you have to run this again, --to %s chooses the same records.\n", at.UTC().Format(replay.ListedTime))
	}

	run := replay.New(store, topic, replay.Options{From: replay.Always, To: replay.Forever, ReadCommitted: true})
	stop := cli.ReportProgress(said, replayProgress(replay.Several{run}, time.Now()))
	back.client = cl
	back.isCompacted = strings.Contains(cmp.Or(inForce["cleanup.policy"], topic.Config["cleanup.policy"]), "compact")
	err = run.Run(ctx, back.sink)
	stop()
	if err = errors.Join(err, cl.Flush(ctx), back.failure()); err != nil {
		return partlyRestored(ctx, name, err)
	}
	back.awaitCounts()
	back.print(cmd.OutOrStdout(), name)
	if back.isShared {
		cmd.PrintErrln("warning: a producer has written to the topic meanwhile, so old records follow newer ones")
	}
	return errors.Join(tellLost(said, topic, append(run.Lost(), run.Undecided()...)), back.checkSize(name, inForce))
}

// partlyRestored explains a failure amid the records. It gives a signal its own error, whose text main does not replace.
func partlyRestored(ctx context.Context, name string, cause error) error {
	if errors.Is(cause, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf("topic %s is not restored: give this user Write on it, and run this again: %w", cli.Shown(name), cause)
	}

	if errors.Is(cause, errOvertaken) {
		return fmt.Errorf("topic %s is only partly restored: %w. Stop its producers, and save what they have written with thermocline consume. "+
			"Then delete it, and run this again", cli.Shown(name), errOvertaken)
	}

	err := fmt.Errorf("topic %s is only partly restored: delete it before you try again: %w", cli.Shown(name), cause)
	if cutShort(ctx, cause) {
		return cli.Interrupted{Cause: err}
	}
	return fmt.Errorf("%w. If one of its settings has refused a record, create it first without that limit", err)
}

// batchLimit grows with what the topic takes, since it also bounds a record. It does not shrink with that:
// the client applies it before compression, and would refuse records that fit afterwards.
func batchLimit(inForce map[string]string) int32 {
	limit, err := strconv.ParseInt(inForce["max.message.bytes"], 10, 32)
	if err != nil {
		return returnBatch
	}
	return int32(min(max(limit, returnBatch), returnBytes))
}

// configsToReturn returns those with which a deleted topic is made again.
func configsToReturn(former map[string]string) map[string]*string {
	configs := map[string]*string{}
	for k, v := range former {
		configs[k] = &v
	}

	if configs[settings.MirrorOf] != nil { // With its epoch base alone, it would pass for one that has been cut over.
		delete(configs, settings.EpochBase)
	}

	delete(configs, settings.MirrorOf)   // its records come from a producer now
	delete(configs, settings.TableOwner) // brokers of 0.3.0 refuse the name
	delete(configs, settings.MirrorEnded)
	return configs
}

// prepareTopic makes the topic as it was, unless it is there, and returns its settings as far as they can be
// read. A dry run makes the same checks, and nothing else.
func prepareTopic(cmd *cobra.Command, cl *kgo.Client, store object.Store, t *replay.Topic, back *returned, dryRun bool) (map[string]string, error) {
	adm := kadm.NewClient(cl)
	ctx, configs := cmd.Context(), configsToReturn(t.Config)
	partitions := t.Partitions[len(t.Partitions)-1].Number + 1
	would, err := adm.ValidateCreateTopics(ctx, partitions, -1, configs, t.Name)
	if err != nil {
		return nil, cli.Refused(err, "")
	}
	inForce, exists := slices.Collect(maps.Values(would[t.Name].Configs)), errors.Is(would[t.Name].Err, kerr.TopicAlreadyExists)
	if exists {
		inForce, back.ends, err = emptyTopic(ctx, cl, t, int(partitions), cmd.ErrOrStderr())
	} else {
		err = cli.Refused(would[t.Name].Err, would[t.Name].ErrMessage)
	}

	values := knownSettings(t, inForce, exists)
	if _, known := values["retention.ms"]; err == nil && !known {
		const warning = "warning: without DescribeConfigs on topic %s, its retention.ms is not known. The records keep their timestamps, and may be deleted again at once\n"
		_, _ = fmt.Fprintf(cmd.ErrOrStderr(), warning, cli.Shown(t.Name)) // The records do not depend on it.
	}

	if err == nil {
		err = checkRetention(cmd, store, t, values)
	}
	if err != nil || exists || dryRun {
		return values, err
	}
	_, err = adm.CreateTopic(ctx, partitions, -1, configs, t.Name)
	if errors.Is(err, kerr.TopicAlreadyExists) { // a client that still asks for it has made it
		inForce, back.ends, err = emptyTopic(ctx, cl, t, int(partitions), cmd.ErrOrStderr())
		return knownSettings(t, inForce, true), err
	}
	return values, cli.Refused(err, "")
}

// knownSettings returns those of the topic that takes the records. If the brokers do not show them, a new topic has at least the former one's own.
func knownSettings(former *replay.Topic, inForce []kadm.Config, exists bool) map[string]string {
	values := map[string]string{}
	if len(inForce) == 0 && !exists {
		values["cleanup.policy"] = "delete"
		maps.Copy(values, former.Config)
	}

	for _, c := range inForce {
		values[c.Key] = c.MaybeValue()
	}
	return values
}

// emptyTopic returns the settings and the ends of a topic that exists. It must have no records: they would come twice.
func emptyTopic(ctx context.Context, cl *kgo.Client, former *replay.Topic, partitions int, said io.Writer) ([]kadm.Config, map[int32]kadm.ListedOffset, error) {
	name, adm := former.Name, kadm.NewClient(cl)
	starts, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListStartOffsets(ctx, name) })
	if err != nil {
		return nil, nil, err
	}
	ends, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListEndOffsets(ctx, name) })
	if err != nil {
		return nil, nil, err
	}
	if len(ends[name]) < partitions {
		return nil, nil, fmt.Errorf("topic %s exists with %d partitions, and had %d: add partitions with thermocline topic alter, or delete it with what it has now", cli.Shown(name), len(ends[name]), partitions)
	}

	written, err := hasUnskippedOffsets(ctx, cl, name, starts, ends)
	if err != nil {
		return nil, nil, fmt.Errorf("topic %s exists, and may have records: %w", cli.Shown(name), err)
	}
	if written {
		return nil, nil, fmt.Errorf("topic %s exists and has records: it is restored already, a restore was cut off midway, or producers have written to it since. "+
			"Deleting it first deletes those too; to keep them, read the old ones with thermocline replay --as-of", cli.Shown(name))
	}

	var inForce []kadm.Config
	if described, err := adm.DescribeTopicConfigs(ctx, name); err == nil && len(described) > 0 { // who may write need not be allowed to read the settings
		inForce = described[0].Configs
	}

	for _, warning := range unlikeFormer(former, partitions, len(ends[name]), inForce) {
		_, _ = fmt.Fprintln(said, "warning:", warning) // The records do not depend on it.
	}
	return inForce, ends[name], nil
}

// unlikeFormer says how a topic that exists differs from the one whose records it gets. Mostly a client has made it, with the brokers' defaults.
func unlikeFormer(former *replay.Topic, hadPartitions, partitions int, inForce []kadm.Config) (warnings []string) {
	name := cli.Shown(former.Name)
	if partitions > hadPartitions {
		warnings = append(warnings, fmt.Sprintf("topic %s exists with %d partitions, and had %d. New records and tombstones of a key may go to another partition than its old ones. "+
			"To avoid that, stop its clients, delete it, and run this again", name, partitions, hadPartitions))
	}

	lacking := maps.Clone(former.Config)
	maps.DeleteFunc(lacking, func(key, _ string) bool { return isBrokersOwn(key) })
	for _, c := range inForce {
		chosen := c.Source == kmsg.ConfigSourceDynamicTopicConfig
		if chosen || lacking[c.Key] == c.MaybeValue() {
			delete(lacking, c.Key)
		}
	}

	// No command is offered, since the former retention may by now delete all of the records.
	var list []string
	for _, key := range slices.Sorted(maps.Keys(lacking)) {
		list = append(list, key+"="+cli.Shown(lacking[key]))
	}
	if len(list) > 0 {
		warnings = append(warnings, fmt.Sprintf("topic %s exists, and does not get these former settings back: %s. The brokers' defaults may delete records that it has kept. "+
			"Set those that you want with thermocline topic alter, but mind that a retention.ms or retention.bytes can delete the restored records at once", name, strings.Join(list, " ")))
	}
	return warnings
}

// isBrokersOwn tells the settings that no user gives a topic.
func isBrokersOwn(key string) bool {
	return slices.Contains([]string{settings.MirrorOf, settings.MirrorEnded, settings.EpochBase, settings.Roll, settings.TableOwner, settings.TableDeleted}, key)
}

// checkRetention tells if records would expire as soon as they are back, since they keep their
// timestamps. It fails if all of them would.
func checkRetention(cmd *cobra.Command, store object.Store, t *replay.Topic, values map[string]string) error {
	keep, err := strconv.ParseInt(values["retention.ms"], 10, 64)
	if err != nil || keep < 0 || !strings.Contains(values["cleanup.policy"], "delete") || values["message.timestamp.type"] == "LogAppendTime" {
		return nil
	}
	limit := max(time.Now().UnixMilli()-keep, 0)
	if old, err := hasRecords(cmd.Context(), store, t, 0, limit); err != nil || !old {
		return err
	}
	const remedy = "To keep them, create or alter it first with a longer retention.ms (-1: forever)"
	young, err := hasRecords(cmd.Context(), store, t, limit, replay.Forever)
	if err == nil && !young {
		return fmt.Errorf("all records of topic %s are older than its retention.ms of %d, and would be deleted again at once. %s", cli.Shown(t.Name), keep, remedy)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Records of topic %s from before %s are older than its retention.ms, and may be deleted again at once. %s.\n", cli.Shown(t.Name), clock(time.UnixMilli(limit)), remedy)
	return err
}

// hasRecords tells whether a topic has a record with a timestamp in [from, to).
func hasRecords(ctx context.Context, store object.Store, t *replay.Topic, from, to int64) (bool, error) {
	found := errors.New("found one")
	err := replay.New(store, t, replay.Options{From: from, To: to}).Run(ctx, func(int32) (replay.Sink, func() error) {
		return func(int64, *batch.Record) error { return found }, func() error { return nil }
	})
	if errors.Is(err, found) {
		return true, nil
	}
	return false, err
}
