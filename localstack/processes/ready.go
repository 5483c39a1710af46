package processes

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// readyPoll is the pause between two looks at /readyz, and readyLook bounds one: a broker may hang.
	readyPoll = 50 * time.Millisecond
	readyLook = 5 * time.Second
	// readyBytes bounds what an error quotes of that page.
	readyBytes = 64 << 10
)

// StartReady is how every harness starts a cluster; tests do so through clustertest.Start. It returns
// once each broker says that it is ready. If one never does, it stops what it has started, and the
// error has the end of each process's log.
func StartReady(ctx context.Context, o Options) (*Cluster, error) {
	withLogs := func(err error) error {
		return fmt.Errorf("%w\n%s", err, strings.Join(LogEnds(o.Dir), "\n"))
	}

	c, err := Start(ctx, o)
	if err != nil {
		return nil, withLogs(err)
	}
	if o.Early {
		return c, nil
	}

	for i := range c.Brokers {
		if err := c.AwaitBroker(ctx, i); err != nil {
			err = withLogs(err) // Stopping would push the cause out of the logs' ends.
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// AwaitBroker waits until broker i says that it is ready. It fails if that broker ends, or ctx does.
func (c *Cluster) AwaitBroker(ctx context.Context, i int) error {
	broker := c.Brokers[i]
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()

	for {
		notReady := askReady(c.HTTP(i))
		if notReady == nil {
			return nil
		}

		select {
		case <-tick.C:
		case <-broker.Done():
			return fmt.Errorf("processes: %s has ended before it was ready: %w", broker.Name, broker.failure())
		case <-ctx.Done():
			return fmt.Errorf("processes: waiting until %s is ready: %w (%w)", broker.Name, notReady, context.Cause(ctx))
		}
	}
}

// probe asks for /readyz. Like a Kubernetes probe, it checks no certificate: it sends nothing secret, and each
// cluster has an authority of its own.
var probe = &http.Client{
	Timeout:   readyLook,
	Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
}

// askReady returns why the broker at an http:// address is not ready.
func askReady(address string) error {
	status, reason, err := getPage(address + "/readyz")
	if status == http.StatusBadRequest { // That is how a broker with certificates responds to plain HTTP.
		status, reason, err = getPage(strings.Replace(address, "http://", "https://", 1) + "/readyz")
	}

	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("/readyz: %d %s", status, reason)
	}
	return err
}

func getPage(url string) (status int, text string, _ error) {
	resp, err := probe.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = resp.Body.Close() }()

	body, err := io.ReadAll(io.LimitReader(resp.Body, readyBytes))
	return resp.StatusCode, strings.TrimSpace(string(body)), err
}
