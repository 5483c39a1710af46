package main

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"thermocline/cmd/config"
)

// memberAnswersWithin bounds the connection to one member of the second site's etcd.
const memberAnswersWithin = 3 * time.Second

// checkStandbys fails if some of the brokers that a file names for its embedded etcd run, and others do not.
// A promoted cluster begins only with all its first brokers, and an idle machine can fail unnoticed.
// If none runs, they are taken to be started afterwards.
func checkStandbys(ctx context.Context, file string) error {
	if file == "" {
		return nil
	}

	// warnOfFile reports what is wrong with the file. With an etcd of the operator's, it names no other broker.
	c, _ := config.Load(file, os.LookupEnv, nil)
	members, _ := c.InitialCluster()
	if len(c.EtcdEndpoints) > 0 {
		return nil
	}

	var absent []int32
	for _, m := range members {
		if !listens(ctx, m.PeerURL) {
			absent = append(absent, m.Node)
		}
	}
	if len(absent) == 0 || len(absent) == len(members) {
		return nil
	}
	return fmt.Errorf("the brokers %v of this site do not respond, while the others run, and the cluster begins only with all of them: start or replace them", absent)
}

func listens(ctx context.Context, peerURL string) bool {
	peer, err := url.Parse(peerURL)
	if err != nil {
		return false
	}

	conn, err := (&net.Dialer{Timeout: memberAnswersWithin}).DialContext(ctx, "tcp", peer.Host)
	if err != nil {
		return false
	}

	_ = conn.Close() // Nothing was sent.
	return true
}
