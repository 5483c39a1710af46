package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/ingest/restore"
	"thermocline/tiering/object/storeurl"
)

// memberAnswersWithin bounds the connection to one member of the second site's etcd.
const memberAnswersWithin = 3 * time.Second

// checkSiteCanStart keeps a planned promotion from closing the old site for one that cannot start.
// If an earlier run has closed it for good, a refusal would only keep both sites closed.
func (p *promoting) checkSiteCanStart(ctx context.Context, promotion *restore.Promotion) error {
	var obstacle error
	if err := config.CheckFile(p.file); err != nil {
		obstacle = fmt.Errorf("no broker would start with that file: %w", err)
	} else if err := checkStandbys(ctx, p.file); err != nil {
		obstacle = fmt.Errorf("%w, or stop the others too", err)
	} else if runs, err := checkDataDir(ctx, p.file); runs {
		obstacle = err
	} else if err != nil {
		promotion.Say("WARNING: %v", err)
	}
	if obstacle == nil {
		return nil
	}

	closed, forGood, err := promotion.ClosedOld(ctx)
	switch {
	case err != nil:
		return errors.Join(obstacle, err)
	case forGood:
		promotion.Say("WARNING: %v", obstacle)
		return nil
	case closed:
		return fmt.Errorf("%w\nAn earlier run has closed the old site. Mend that and run this again, or open the site with `thermocline promote --cancel` and the same --old-store", obstacle)
	}
	return fmt.Errorf("%w\nNothing was changed", obstacle)
}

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

// checkDataDir fails if a file's broker has served from its data directory, on the store that is a copy now. It would take no writes.
// A broker that does not run may have that emptied before its start.
func checkDataDir(ctx context.Context, file string) (runs bool, _ error) {
	if file == "" {
		return false, nil
	}

	// This may be a machine of the other site, whose broker has its data at the same path.
	c, _ := config.Load(file, os.LookupEnv, nil) // warnOfFile reports what is wrong with the file.
	if !datadir.TookPartOn(c.DataDir, storeurl.Redact(c.StoreURL)) {
		return false, nil
	}

	members, _ := c.InitialCluster()
	for _, m := range members {
		runs = runs || m.Node == c.NodeID && listens(ctx, m.PeerURL)
	}
	return runs, fmt.Errorf("%s has the data of broker %d from before this site was replaced, and with that it takes no writes: "+
		"stop this site's brokers, empty their data directories, and start them again", c.DataDir, c.NodeID)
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
