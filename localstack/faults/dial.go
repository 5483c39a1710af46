package faults

import (
	"context"
	"errors"
	"net"
	"time"
)

// dialTimeout is needed here: franz-go applies its DialTimeout to its own dialer alone, and
// all its requests to a broker wait behind a dial, which Linux gives up after two minutes.
const dialTimeout = 2 * time.Second

// Dial is a kgo.Dialer whose connections take what they have not delivered with them when
// they are closed. Else the kernel goes on sending a request that its client has given up,
// and it may arrive behind later ones. Kafka's protocol has no guard against that for
// OffsetCommit, nor for the EndTxn of transactions v1 (KIP-890): a checker would blame the broker.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, addr)
	if tcp, ok := conn.(*net.TCPConn); ok {
		if err := tcp.SetLinger(0); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, err
}
