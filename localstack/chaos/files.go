package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"

	"golang.org/x/sys/unix"
)

// denyFiles lets a broker run out of file descriptors. It keeps those that it has.
func denyFiles(in *injury) error {
	in.say("broker %d runs out of file descriptors", in.victim+1)
	pid := in.Brokers[in.victim].PID()

	var before unix.Rlimit
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &before); err != nil {
		return err
	}
	limit := func(n uint64) error {
		return unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: before.Max}, nil)
	}
	in.cure(func() error { return limit(before.Cur) })

	// With its last few, a broker fails in the middle of taking a connection.
	for _, left := range []int{3, 2, 2, 1, 1} {
		if err := errors.Join(limit(limitLeaving(pid, left)), visitEtcd(in)); err != nil {
			return err
		}
	}
	return limit(0)
}

// limitLeaving is the limit at which a process can open so many more files. It applies to their numbers.
func limitLeaving(pid, left int) (limit uint64) {
	for ; left > 0; limit++ {
		if _, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, limit)); err != nil {
			left--
		}
	}
	return limit
}

// visitEtcd connects to the victim's embedded etcd, if it has one, as another member does.
func visitEtcd(in *injury) (err error) {
	if in.Etcd != nil || in.victim >= founders {
		return nil
	}

	client, scheme := &http.Client{Transport: &http.Transport{}}, "http://"
	if in.certs.authorities > 0 {
		scheme = "https://"
		client, err = in.certs.clientWith(in.settings[in.order[1]]["ssl.keystore.location"])
	}
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()

	ctx, cancel := context.WithTimeout(in.ctx, glanceWithin)
	defer cancel()
	_, _ = fetch(ctx, client, scheme+in.EtcdAddrs(in.victim)[1]+"/version") // it may well fail
	return nil
}
