package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/broker"
	"thermocline/cmd/cli"
)

const (
	// statusBytesMax bounds an answer of /status: more than 64 brokers' in one process.
	statusBytesMax = 256 << 20
	// statusWithin bounds the wait for one.
	statusWithin = 10 * time.Second
)

// statusCommand shows how a cluster is, as its brokers know it.
func statusCommand() *cobra.Command {
	var o cli.Output
	var hosts []string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the brokers, shards without a leader, and what the object store lacks",
		Long: `Show how a cluster is: its brokers, shards that nobody leads, and what would be
missing if all brokers were lost now, because it is not in the object store yet.

One broker knows the first two; what the store lacks of a shard is known by the
broker that leads it: name the http.listener of each. The exit code is 1 if a
broker is away, a shard has no leader, or a broker that was named does not answer.`,
		Example: `  thermocline status
  thermocline status --http b1:9644,b2:9644,b3:9644`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Check(); err != nil {
				return err
			}
			s := clusterStatus{Brokers: []broker.Status{}}
			for _, host := range hosts {
				if err := s.ask(cmd.Context(), host); err != nil {
					s.silent = append(s.silent, err)
				}
			}
			if len(s.Brokers) == 0 {
				return errors.Join(s.silent...)
			}
			if err := o.Print(cmd, &s, s.table); err != nil {
				return err
			}
			return s.err()
		},
	}
	o.AddFlag(cmd)
	cmd.Flags().StringSliceVar(&hosts, "http", []string{"127.0.0.1:9644"}, "http.listener of the brokers")
	return cmd
}

// clusterStatus is what the brokers that were asked have said.
type clusterStatus struct {
	Brokers []broker.Status `json:"brokers"`

	silent []error
}

// ask adds what the brokers of one process say.
func (s *clusterStatus) ask(ctx context.Context, host string) error {
	host = strings.TrimSuffix(strings.TrimPrefix(host, "http://"), "/")
	ctx, cancel := context.WithTimeout(ctx, statusWithin)
	defer cancel()
	resp, err := askBroker(ctx, http.MethodGet, host, "/status")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, statusBytesMax))
	if err != nil {
		return fmt.Errorf("%s: the answer broke off: %w", host, err)
	}
	var all []broker.Status // of a process with several
	if bytes.HasPrefix(bytes.TrimSpace(body), []byte("[")) {
		err = json.Unmarshal(body, &all)
	} else {
		all = make([]broker.Status, 1)
		err = json.Unmarshal(body, &all[0])
	}
	if err != nil {
		return fmt.Errorf("%s: its status cannot be read: it runs another version of Thermocline, or is no broker: %w", host, err)
	}
	s.Brokers = append(s.Brokers, all...)
	return nil
}

func (s *clusterStatus) table(out io.Writer) error {
	first := s.Brokers[0]
	cli.Field(out, "cluster", first.Cluster)
	unled := "none"
	if len(first.Unled) > 0 {
		unled = strings.Trim(fmt.Sprint(first.Unled), "[]")
	}
	cli.Field(out, "unled shards", unled)
	cli.Field(out, "restorable", restorableText(&first.Restorable, time.Now()))
	fmt.Fprintln(out)
	t := cli.Table(out, "BROKER", "ADDRESS", "STATE", "LEADS")
	for _, b := range first.Brokers {
		state := "alive"
		if !b.Alive {
			state = "away"
		}
		for _, asked := range s.Brokers {
			if asked.Broker == b.Broker && asked.Ready != "yes" {
				state = asked.Ready
			}
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%d %s\n", b.Broker, b.Kafka, state, len(b.Leads), cli.Plural(len(b.Leads), "shard", "shards"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(out, "\nNot in the store yet:")
	t = cli.Table(out, "SHARD", "BROKER", "RECORDS", "SINCE", "STATE SINCE")
	for _, b := range s.Brokers {
		for _, one := range b.Shards {
			if r := one.Restorable; r != nil {
				fmt.Fprintf(t, "%d\t%d\t%d bytes\t%s\t%s\n", one.Shard, b.Broker, r.PendingBytes, secondsText(r.PendingAge), secondsText(r.StateAge))
			}
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, b := range s.Brokers {
		for _, remark := range b.Remarks {
			fmt.Fprintln(out, remark)
		}
	}
	return nil
}

// secondsText shows for how long something has not been in the store.
func secondsText(s float64) string {
	if s <= 0 {
		return "-"
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}

func restorableText(r *broker.Restorable, now time.Time) string {
	switch {
	case r.TakenBy != "":
		return "another cluster was restored out of the store and goes on there: stop this one"
	case r.Cut == 0 || r.Written == nil || r.Oldest == nil:
		return "records alone: the store has no cut of this cluster yet"
	}
	ago := func(t time.Time) time.Duration { return max(0, now.Sub(t)).Round(time.Second) }
	return fmt.Sprintf("cut %d, written %v ago; the oldest that is kept, %v ago", r.Cut, ago(*r.Written), ago(*r.Oldest))
}

// err is what the command ends with.
func (s *clusterStatus) err() error {
	errs := s.silent
	first := s.Brokers[0]
	for _, b := range first.Brokers {
		if !b.Alive {
			errs = append(errs, fmt.Errorf("broker %d is away", b.Broker))
		}
	}
	if n := len(first.Unled); n > 0 {
		errs = append(errs, fmt.Errorf("%d %s without a leader", n, cli.Plural(n, "shard is", "shards are")))
	}
	return errors.Join(errs...)
}

// askBroker sends a request to a broker's http.listener. The answer's body is the caller's
// to close.
func askBroker(ctx context.Context, method, host, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+host+path, nil)
	if err != nil {
		return nil, fmt.Errorf("--http %s: %w", host, err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, fmt.Errorf("no broker answers at %s: name the http.listener of each with --http: %w", host, err)
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("%s answers %s: is it a broker of this version?", host, resp.Status)
	}
	return resp, nil
}
