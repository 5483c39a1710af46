package members

import (
	"context"
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A listener whose queue is full drops packets, as a broker without a network does.
func TestDialToASilentHostEnds(t *testing.T) {
	t.Parallel()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	must(t, err)
	defer syscall.Close(socket)
	must(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(t, syscall.Listen(socket, 1))
	at, err := syscall.Getsockname(socket)
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Minute, cancel).Stop() // a deadline would look like the dial's own
	g := newGate()
	for err == nil {
		_, err = g.dial(ctx, "tcp", fmt.Sprint("127.0.0.1:", at.(*syscall.SockaddrInet4).Port))
	}
	g.shut()
	g.cut()
	if !os.IsTimeout(err) {
		t.Errorf("expected a time-out, found %v", err)
	}
}

// The client closes its connections to a broker that is no longer listed, and must go on with another.
func TestClosedConnectionIsWorthARetry(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	g := newGate()
	conn, err := g.dial(t.Context(), "tcp", l.Addr().String())
	must(t, err)
	g.shut()
	must(t, conn.Close())
	for _, use := range []func([]byte) (int, error){conn.Read, conn.Write} {
		if _, err := use([]byte{0}); !kgo.IsRetryableBrokerErr(err) {
			t.Errorf("found %v", err)
		}
	}
}

// No later record brings another commit, so the group's lag would stay for good.
func TestLastCommitIsRepeated(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	must(t, err)
	defer c.Close()
	c.ControlKey(kmsg.OffsetCommit.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp, asked := req.ResponseKind().(*kmsg.OffsetCommitResponse), req.(*kmsg.OffsetCommitRequest).Topics[0]
		resp.Topics = []kmsg.OffsetCommitResponseTopic{{
			Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: kerr.RebalanceInProgress.Code}},
		}}
		return resp, nil, true
	})
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...))
	must(t, err)
	defer cl.Close()
	must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	r, ends := NewRecorder(), map[int32]int64{0: 1}
	m, err := Start(r, Options{Bootstrap: c.ListenAddrs(), Group: "g", Topic: "t", Name: "m"})
	must(t, err)
	defer m.Leave()
	must(t, faults.Until(ctx, "the lag is gone", func() error { return faults.Lag(ctx, kadm.NewClient(cl), "g", "t", ends) }))
	must(t, Check(r.History(), ends))
	if m.Errors()[kerr.RebalanceInProgress.Error()] != 1 {
		t.Errorf("expected one refusal, found %v", m.Errors())
	}
}

// The client does not always say that it has given up a partition when it is closed.
func TestAMemberThatHasLeftOwnsNothing(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	must(t, err)
	defer c.Close()

	r := NewRecorder()
	silent := kgo.OnPartitionsRevoked(func(context.Context, *kgo.Client, map[string][]int32) {})
	for _, name := range []string{"first", "second"} {
		m, err := Start(r, Options{Bootstrap: c.ListenAddrs(), Group: "g", Topic: "t", Name: name, Extra: []kgo.Opt{silent}})
		must(t, err)
		must(t, faults.Until(ctx, "the member owns the partition", func() error {
			if len(m.Owned()) == 0 {
				return fmt.Errorf("%s owns nothing", name)
			}
			return nil
		}))
		m.Leave()
	}

	must(t, Check(r.History(), map[int32]int64{0: 0}))
}
