package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/cmd/internal/slotlist"
)

// txnOptions are what every txn command knows.
type txnOptions struct {
	cli.Cluster
	output cli.Output
}

func txnCommand() *cobra.Command {
	o := &txnOptions{}
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "List, describe and abort transactions, and find hanging ones",
		Long: `List, describe and abort transactions, and find hanging ones, of any Kafka cluster.

A producer with a transactional id (transactional.id) writes to many partitions as
one: consumers with isolation.level=read_committed see all of a transaction's
records, or none. They wait at the first record of the oldest open transaction of a
partition, so that one that stays open holds them up. Its coordinator, a broker,
aborts it after the producer's transaction.timeout.ms.

A transaction hangs when it is open in a partition although its coordinator does not
know of it any more: nobody will end it. find-hanging looks for such, and abort ends
them.`,
		Example: `  thermocline txn list --state ongoing         which transactions are open
  thermocline txn describe payments-0          since when, by whom, in which partitions
  thermocline txn abort payments-0             end it, and fence its producer
  thermocline txn find-hanging                 what nobody else will end
  thermocline txn abort --topic flights:3 --producer 4711`,
		PersistentPreRunE: func(*cobra.Command, []string) error { return o.output.Check() },
	}
	o.Cluster.AddFlag(cmd)
	o.output.AddFlag(cmd)
	cmd.AddCommand(txnList(o), txnDescribe(o), txnFindHanging(o), txnAbort(o))
	o.Cluster.CompleteNames(cmd)
	return cmd
}

// txnStates are Kafka's words for what a transactional id is doing.
var txnStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "PrepareEpochFence", "Dead"}

// listedTxn is one line of the list.
type listedTxn struct {
	ID          string `json:"transactional_id"`
	Producer    int64  `json:"producer_id"`
	State       string `json:"state"`
	Coordinator int32  `json:"coordinator"`
}

func txnList(o *txnOptions) *cobra.Command {
	var states []string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List transactional ids with their producers and states",
		Long: `List transactional ids, also those without an open transaction: a cluster remembers
each for a week after its last use (transactional.id.expiration.ms).

Ongoing is an open transaction. PrepareCommit and PrepareAbort are decided, and the
partitions are being told; CompleteCommit and CompleteAbort say how the last one ended.`,
		Example: "  thermocline txn list\n  thermocline txn list --state ongoing --output json",
		Args:    cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error { return knownWords("--state", states, txnStates) },
		RunE: runWithClient(&o.Cluster, func(cmd *cobra.Command, adm groupClient, _ []string) error {
			listed, _, failed := listTxns(cmd.Context(), adm, nil, coordinatorWithin)
			out := []listedTxn{}
			for _, t := range listed.Sorted() {
				if wanted(states, t.State) {
					out = append(out, listedTxn{t.TxnID, t.ProducerID, t.State, t.Coordinator})
				}
			}
			err := o.output.Print(cmd, out, func(w io.Writer) error {
				tw := cli.Table(w, "TRANSACTIONAL ID", "PRODUCER", "STATE", "COORDINATOR")
				for _, t := range out {
					fmt.Fprintf(tw, "%s\t%d\t%s\t%d\n", cli.Shown(t.ID), t.Producer, t.State, t.Coordinator)
				}
				return tw.Flush()
			})
			return errors.Join(failed, err)
		}),
	}
	cmd.Flags().StringSliceVar(&states, "state", nil, "only ids in these states: "+strings.Join(txnStates, ", "))
	return cmd
}

// listTxns asks every broker for the transactional ids that it coordinates: of some
// producers, or all. confirmed tells that the brokers have said that the list covers every slot.
func listTxns(ctx context.Context, adm groupClient, producers []int64, within time.Duration) (all kadm.ListedTransactions, confirmed bool, err error) {
	err = patiently(ctx, time.Now().Add(within), func() error {
		listed, missing, err := slotlist.Transactions(ctx, adm.kafka, producers)
		all, confirmed = listed, missing == 0
		if err == nil && missing == slotlist.Unknown {
			return checkCoordinators(ctx, adm.Client, "transactional ids", transactionsTopic)
		}
		return cmp.Or(err, missing.Err("transactional ids"))
	})

	if errors.As(err, new(*kadm.ShardErrors)) {
		err = cli.Refused(err, "") // The other errors have their own explanation.
	}
	if err != nil {
		return all, false, fmt.Errorf("not every broker has listed its transactions: %w", err)
	}
	return all, confirmed, nil
}

// describedTxn is what a coordinator knows of a transactional id.
type describedTxn struct {
	listedTxn
	Epoch      int16              `json:"producer_epoch"`
	TimeoutMS  int32              `json:"timeout_ms"`
	Started    *time.Time         `json:"started"` // null: none is open
	Partitions map[string][]int32 `json:"partitions"`
}

func txnDescribe(o *txnOptions) *cobra.Command {
	return &cobra.Command{
		Use:   "describe ID…",
		Short: "Show a transaction's producer, age and partitions",
		Long: `Show what the coordinator of a transactional id knows: the producer that it belongs to,
and of an open transaction when it began, when it will be aborted if nobody ends it, and
the partitions that take part.`,
		Example: "  thermocline txn describe payments-0",
		Args:    cli.NamesOf("transactional id", "payments-0"),
		RunE: o.Run(func(cmd *cobra.Command, adm *kadm.Client, args []string) error {
			out := []describedTxn{}
			failed := each("transactional id", args, func(id string) error {
				d, err := describeTxn(cmd.Context(), adm, id)
				if err == nil {
					out = append(out, d)
				}
				return err
			})
			err := o.output.Print(cmd, out, func(w io.Writer) error {
				for i := range out {
					if i > 0 {
						fmt.Fprintln(w)
					}
					out[i].describe(w)
				}
				return nil
			})
			return errors.Join(failed, err)
		}),
	}
}

func describeTxn(ctx context.Context, adm *kadm.Client, id string) (describedTxn, error) {
	var d kadm.DescribedTransaction
	err := patiently(ctx, time.Now().Add(coordinatorWithin), func() error {
		all, err := adm.DescribeTransactions(ctx, id)
		if d = all[id]; err == nil {
			err = d.Err
		}
		return err
	})
	if err != nil {
		return describedTxn{}, cli.Refused(err, "")
	}
	out := describedTxn{
		listedTxn: listedTxn{id, d.ProducerID, d.State, d.Coordinator},
		Epoch:     d.ProducerEpoch, TimeoutMS: d.TimeoutMillis, Partitions: map[string][]int32{},
	}
	if open := d.State == "Ongoing" || strings.HasPrefix(d.State, "Prepare"); open && d.StartTimestamp > 0 {
		at := time.UnixMilli(d.StartTimestamp).UTC()
		out.Started = &at
	}
	for _, t := range d.Topics.Sorted() {
		out.Partitions[t.Topic] = t.Partitions
	}
	return out, nil
}

func (d *describedTxn) describe(w io.Writer) {
	cli.Field(w, "id", cli.Shown(d.ID))
	cli.Field(w, "state", d.State)
	cli.Field(w, "producer", fmt.Sprintf("%d, epoch %d", d.Producer, d.Epoch))
	cli.Field(w, "coordinator", fmt.Sprintf("broker %d", d.Coordinator))
	timeout := time.Duration(d.TimeoutMS) * time.Millisecond
	if d.Started == nil {
		cli.Field(w, "timeout", timeout)
		return
	}
	cli.Field(w, "started", fmt.Sprintf("%s, %v ago", d.Started.Format(time.RFC3339), time.Since(*d.Started).Round(time.Second)))
	cli.Field(w, "timeout", fmt.Sprintf("%v: aborted at %s unless it ends before", timeout, d.Started.Add(timeout).Format(time.RFC3339)))
	cli.Field(w, "partitions", partitionText(d.Partitions))
}

// abortByID ends what is open under a transactional id, as a new producer of that name
// would: the old one is fenced.
func abortByID(ctx context.Context, adm *kadm.Client, cl requestor, id string) error {
	d, err := describeTxn(ctx, adm, id) // asking for a producer would make an id that is unknown
	if err != nil {
		return err
	}
	if d.State != "Ongoing" {
		return fmt.Errorf("it has no open transaction: its state is %s", d.State)
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, d.TimeoutMS
	return patiently(ctx, time.Now().Add(coordinatorWithin), func() error {
		resp, err := req.RequestWith(ctx, cl)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if errors.Is(err, kerr.ConcurrentTransactions) {
			return kerr.CoordinatorLoadInProgress // it is being aborted
		}
		return err
	})
}

// requestor sends what kadm has no method for.
type requestor = kmsg.Requestor
