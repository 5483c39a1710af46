package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli"
)

// hangingAfter is how long a transaction may have been silent before it is looked into:
// longer than transaction.max.timeout.ms lets any be open, by default.
const hangingAfter = 20 * time.Minute

// openTxn is a transaction that is open in a partition.
type openTxn struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Producer  int64     `json:"producer_id"`
	Epoch     int16     `json:"producer_epoch"`
	First     int64     `json:"first_offset"`
	LastWrite time.Time `json:"last_write"`
	// ID is its transactional id, if a coordinator knows the producer.
	ID string `json:"transactional_id,omitempty"`

	coordinatorEpoch int32
	// doubtful tells that its producer was in no list of ids, and that the lists may have been partial.
	doubtful bool
}

func txnFindHanging(o *txnOptions) *cobra.Command {
	var where groupScope
	var older time.Duration
	cmd := &cobra.Command{
		Use:   "find-hanging",
		Short: "Find transactions that are open in a partition and unknown to their coordinator",
		Long: `Find transactions that are open in a partition although their coordinator does not
know that it takes part: nobody will ever end them, and read_committed consumers wait
there forever. Those that are merely slow are not listed; see thermocline txn list.`,
		Example: `  thermocline txn find-hanging
  thermocline txn find-hanging --topic flights --topic trains:0,1 --older 2h`,
		Args: cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error {
			if len(where.topics) == 0 {
				return nil
			}
			return where.check()
		},
		RunE: runWithClient(&o.Cluster, func(cmd *cobra.Command, adm groupClient, _ []string) error {
			scope, err := where.find(cmd.Context(), adm.Client)
			if err != nil {
				return err
			}
			hanging, err := findHanging(cmd.Context(), adm, scope, older)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(hanging, func(t openTxn) bool { return t.doubtful }) {
				fmt.Fprintln(cmd.ErrOrStderr(), "thermocline: those without a transactional id may be live: these brokers do not say whether they have listed every id. "+
					"Before you abort one, look again as a user who may describe all transactional ids, while no broker starts or stops")
			}
			return o.output.Print(cmd, hanging, func(w io.Writer) error {
				if len(hanging) == 0 {
					_, err := fmt.Fprintln(w, "no transaction hangs")
					return err
				}
				tw := cli.Table(w, "TOPIC", "PARTITION", "PRODUCER", "EPOCH", "FIRST OFFSET", "LAST WRITE", "TRANSACTIONAL ID")
				for _, t := range hanging {
					fmt.Fprintf(tw, "%s\t%d\t%d\t%d\t%d\t%s\t%s\n", t.Topic, t.Partition, t.Producer, t.Epoch, t.First, t.LastWrite.Format(time.RFC3339), shownOrDash(t.ID))
				}
				if err := tw.Flush(); err != nil {
					return err
				}
				_, err := fmt.Fprintf(w, "\nto end one: thermocline txn abort --topic %s:%d --producer %d\n", hanging[0].Topic, hanging[0].Partition, hanging[0].Producer)
				return err
			})
		}),
	}
	cmd.Flags().StringArrayVarP(&where.topics, "topic", "t", nil, "look here alone: a topic, or some of its partitions (flights:0,1); may be repeated")
	cmd.Flags().DurationVar(&older, "older", hangingAfter, "only those that have been silent for so long")
	return cmd
}

func shownOrDash(id string) string {
	if id == "" {
		return "-"
	}
	return cli.Shown(id)
}

// find looks up what --topic names; nothing is everything.
func (s *groupScope) find(ctx context.Context, adm *kadm.Client) (kadm.TopicsSet, error) {
	if len(s.topics) == 0 {
		return nil, nil
	}
	topics, err := adm.ListTopics(ctx, s.names()...)
	if err != nil {
		return nil, err
	}
	return s.ofTopics(topics)
}

// openTxns asks partitions for their open transactions, sorted by place.
func openTxns(ctx context.Context, adm *kadm.Client, scope kadm.TopicsSet) ([]openTxn, error) {
	var described kadm.DescribedProducersTopics
	err := patiently(ctx, time.Now().Add(coordinatorWithin), func() (err error) {
		described, err = adm.DescribeProducers(ctx, scope)
		described.EachPartition(func(p kadm.DescribedProducersPartition) {
			if p.Err != nil {
				err = cmp.Or(err, fmt.Errorf("%s/%d: %w", p.Topic, p.Partition, cli.Refused(p.Err, p.ErrMessage)))
			}
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	open := []openTxn{}
	described.EachProducer(func(p kadm.DescribedProducer) {
		if p.CurrentTxnStartOffset >= 0 {
			open = append(open, openTxn{
				Topic: p.Topic, Partition: p.Partition, Producer: p.ProducerID, Epoch: p.ProducerEpoch, First: p.CurrentTxnStartOffset,
				LastWrite: time.UnixMilli(p.LastTimestamp).UTC(), coordinatorEpoch: p.CoordinatorEpoch,
			})
		}
	})
	slices.SortFunc(open, byPlace)
	return open, nil
}

func byPlace(a, b openTxn) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.First, b.First))
}

// findHanging finds open transactions of which no coordinator knows that their partition
// takes part. Partitions are asked again in the end: what has ended meanwhile did not hang.
func findHanging(ctx context.Context, adm groupClient, scope kadm.TopicsSet, silent time.Duration) ([]openTxn, error) {
	open, err := openTxns(ctx, adm.Client, scope)
	if err != nil {
		return nil, err
	}
	open = slices.DeleteFunc(open, func(t openTxn) bool { return time.Since(t.LastWrite) < silent })
	if len(open) == 0 {
		return open, nil
	}
	if open, err = unknownToCoordinators(ctx, adm, open); err != nil || len(open) == 0 {
		return open, err
	}
	var places kadm.TopicsSet
	for _, t := range open {
		places.Add(t.Topic, t.Partition)
	}
	still, err := openTxns(ctx, adm.Client, places)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(open, func(t openTxn) bool {
		i, found := slices.BinarySearchFunc(still, t, byPlace)
		return !found || still[i].Producer != t.Producer
	}), nil
}

// unknownToCoordinators leaves out those that will be ended, and fills in the names of
// others that are known.
func unknownToCoordinators(ctx context.Context, adm groupClient, open []openTxn) ([]openTxn, error) {
	var producers []int64
	for _, t := range open {
		producers = append(producers, t.Producer)
	}
	slices.Sort(producers)
	listed, confirmed, err := listTxns(ctx, adm, slices.Compact(producers), coordinatorWithin)
	if err != nil {
		return nil, err // one that was not listed would be taken for hanging
	}
	known := map[int64]describedTxn{}
	for _, l := range listed {
		d, err := describeTxn(ctx, adm.Client, l.TxnID)
		if err != nil {
			return nil, fmt.Errorf("transactional id %s: %w", cli.Shown(l.TxnID), err)
		}
		known[l.ProducerID] = d
	}

	for i, t := range open {
		open[i].ID = known[t.Producer].ID
		open[i].doubtful = !confirmed && open[i].ID == ""
	}
	return slices.DeleteFunc(open, func(t openTxn) bool {
		d, ok := known[t.Producer]
		return ok && slices.Contains(d.Partitions[t.Topic], t.Partition)
	}), nil
}

func txnAbort(o *txnOptions) *cobra.Command {
	var topic string
	var producer int64
	cmd := &cobra.Command{
		Use:   "abort ID… | --topic TOPIC:PARTITION --producer N",
		Short: "Abort a transaction by its id, or one that hangs in a partition",
		Long: `Abort open transactions.

By transactional id: as if another producer of that name had started. The one that has
the transaction open is fenced: it fails with its next request, and its application has
to restart.

By --topic and --producer: what the producer has open in that one partition, whatever
coordinators say. This is for transactions that hang (see thermocline txn find-hanging).
On a live transaction it breaks atomicity: its records in this partition are aborted,
those in others may be committed.`,
		Example: "  thermocline txn abort payments-0\n  thermocline txn abort --topic flights:3 --producer 4711",
		Args: func(cmd *cobra.Command, args []string) error {
			byPlace := cmd.Flags().Changed("topic") && cmd.Flags().Changed("producer")
			half := cmd.Flags().Changed("topic") || cmd.Flags().Changed("producer")
			if byPlace && len(args) == 0 || !half && len(args) > 0 {
				return nil
			}
			return errors.New("name transactional ids, as in thermocline txn abort payments-0, or give both --topic flights:3 and --producer 4711")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := o.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			adm := kadm.NewClient(cl)
			if len(args) == 0 {
				return o.abortInPartition(cmd, adm, topic, producer)
			}
			return each("transactional id", args, func(id string) error {
				if err := abortByID(cmd.Context(), adm, cl, id); err != nil {
					return cli.Refused(err, "")
				}
				return o.output.Print(cmd, map[string]string{"aborted": id}, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "aborted %s\n", cli.Shown(id))
					return err
				})
			})
		},
	}
	cmd.Flags().StringVarP(&topic, "topic", "t", "", "the partition in which a transaction hangs, as flights:3")
	cmd.Flags().Int64Var(&producer, "producer", -1, "the producer id that has it open there")
	return cmd
}

// abortInPartition writes the marker that is missing.
func (o *txnOptions) abortInPartition(cmd *cobra.Command, adm *kadm.Client, place string, producer int64) error {
	where := groupScope{topics: []string{place}}
	if err := where.check(); err != nil {
		return err
	}
	if s := where.parsed[0]; len(s.partitions) != 1 {
		return fmt.Errorf("name one partition, as --topic %s:3", s.topic)
	}
	scope, err := where.find(cmd.Context(), adm)
	if err != nil {
		return err
	}
	open, err := openTxns(cmd.Context(), adm, scope)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(open, func(t openTxn) bool { return t.Producer == producer })
	if at < 0 {
		return fmt.Errorf("producer %d has no open transaction in %s", producer, place)
	}
	t := open[at]
	answers, err := adm.WriteTxnMarkers(cmd.Context(), kadm.TxnMarkers{
		ProducerID: producer, ProducerEpoch: t.Epoch, CoordinatorEpoch: max(t.coordinatorEpoch, 0), Topics: scope,
	})
	if err != nil {
		return cli.Refused(err, "")
	}
	for _, a := range answers.SortedPartitions() {
		if a.Err != nil {
			return fmt.Errorf("%s: %w", place, cli.Refused(a.Err, ""))
		}
	}
	return o.output.Print(cmd, t, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "aborted the transaction of producer %d in %s, open since offset %d\n", producer, place, t.First)
		return err
	})
}
