package broker

import (
	"context"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/wire/wiretest"
	"thermocline/wal/transport"
)

// TestRequestsBetweenBrokers pins the bytes that brokers of other releases send and expect: a
// request of each kind, requests of no kind, and malformed ones.
func TestRequestsBetweenBrokers(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "cluster.balance.enable", "false", "store.url", "file:///unused") // Moves need a shared store.
	// The test speaks for a broker that has stopped, so that it displaces no connection.
	if err := brokers[2].Close(); err != nil {
		t.Fatal(err)
	}
	var leader, other *Broker
	wiretest.Eventually(t, "shard 1 has a leader", func() bool {
		for i, b := range brokers[:2] {
			if r, ok := b.replicas.Get(1); ok && r.Leadership().Ready {
				leader, other = b, brokers[1-i]
			}
		}
		return leader != nil
	})
	line, talk := transport.NewLine(brokers[2].lines, uint64(leader.replica)), transport.NewTalk(brokers[2].lines, uint64(leader.replica))
	defer line.Close()
	defer talk.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const greeting = "M\x01\x01\x01\x02\x01\x00\x00\x00"
	wiretest.Eventually(t, "the leader takes part in moves", func() bool {
		response, err := talk.Ask(ctx, []byte(greeting))
		return err == nil && len(response) > 1
	})
	const rest = "..." // at the end of a response: more follows, which depends on the broker's state
	for _, c := range []struct {
		name              string
		ask               func(context.Context, []byte) ([]byte, error)
		request, response string
	}{
		{"a reader's keep-alive", line.Ask, "", ""},
		{"a reader of version 1, for no shard", line.Ask, "\x01\x01\x00", "\x01"},
		{"a reader of version 2, for no shard", line.Ask, "\x02\x01\x00", "\x02"},
		{"a reader of version 2, for producer ids", line.Ask, "\x02\x02", "\x02" + rest},
		{"a reader of version 3, for no shard", line.Ask, "\x03\x01\x00", "\x03"},
		{"a reader of version 4, for no shard", line.Ask, "\x04\x01\x00", "\x04"},
		{"a reader of a later version", line.Ask, "\x05\x01\x00", "\x02"},
		{"repair, for a payload of no shard", line.Ask, "\x80\x01" + strings.Repeat("\xff", 20), ""},
		{"repair, cut short", line.Ask, "\x80\x01", "\x02"},
		{"a witness", line.Ask, "\x90" + `{"crc32c":3903044349,"progress":{"v":1}}`, "\x90" + `{"crc32c":` + rest},
		{"a witness, malformed", line.Ask, "\x90{", "\x02"},
		{"a kind of the other connection", line.Ask, "R", "\x02"},

		{"a transaction's end in no partition", talk.Ask, "\x01\x02\x01\x01" + "\x01\x00\x01\x00\x00\x01\x00" + "\x01" + strings.Repeat("\x00", 18), "\x01\x02"},
		{"a transaction, malformed", talk.Ask, "\x01\x01", "\x01"},
		{"a relayed request", talk.Ask, string(binary.LittleEndian.AppendUint64([]byte("\x01\x03"), uint64(other.replica))) + "R", "\x01R\x02"},
		{"a move's greeting", talk.Ask, greeting, "\x01\x01" + rest},
		{"a move, malformed", talk.Ask, "M", "\x01"},
		{"reach", talk.Ask, "R", "R" + rest},
		{"the shards that it leads", talk.Ask, "L", `L[{"shard":` + rest},
		{"reach, too long", talk.Ask, "RR", "\x01"},
		{"the offsets of a share group", talk.Ask, "S\x01\x01\x01g\x00", "\x00\x00"},
		{"the offsets of a share group, in no shard", talk.Ask, "S\x01\x7f\x01g\x00", "\x00\x06"},
		{"whether a share group exists", talk.Ask, "S\x04\x01\x01g\x00", "\x00" + rest},
		{"the offsets of a share group, cut short", talk.Ask, "S\x02\x01\x01g\x01\x00", "\x01"},
		{"whether a share group's partition was added", talk.Ask, "S\x05\x01\x01g\x28" + strings.Repeat("\x00", 40), "\x00" + rest},
		{"a share group's last attempt", talk.Ask, "S\x06\x01\x01g\x28" + strings.Repeat("\x00", 40) + "\x01m\x01", "\x00" + rest},
		{"a table's task, without columns", talk.Ask, "T{}", `{"error":` + rest},
		{"a lease", talk.Ask, "\x91", "\x91" + rest},
		{"an empty request", talk.Ask, "", "\x01"},
		{"a kind of the other connection", talk.Ask, "\x90", "\x01"},
	} {
		raw, err := c.ask(ctx, []byte(c.request))
		got := string(raw)
		if start, open := strings.CutSuffix(c.response, rest); open && len(got) > len(start) {
			got = got[:len(start)] + rest
		}
		if err != nil || got != c.response {
			t.Errorf("%s: expected %q, found %q (%v)", c.name, c.response, raw, err)
		}
	}
}
