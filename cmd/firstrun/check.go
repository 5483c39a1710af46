package firstrun

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"thermocline/cmd/checkup"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
	"thermocline/wal/vfs/system"
)

// check tries what can be tried from this machine, and judges the plan.
func (p *plan) check(ctx context.Context) []checkup.Finding {
	found, here := p.checkNames(ctx)
	if here {
		found = append(found, p.checkMachine(ctx)...)
	} else {
		found = append(found, checkup.Found("machine", checkup.Warning, "this is not one of the brokers' machines: their disks, clocks and ports were not checked").Do(askDoctor))
	}
	return slices.Concat(found, p.checkStore(ctx), p.risks())
}

const askDoctor = "run thermocline doctor as shown below"

// checkNames looks the hosts up, and tells whether this machine is one of them.
func (p *plan) checkNames(ctx context.Context) (found []checkup.Finding, here bool) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	named := map[string]string{}
	for _, host := range p.hosts {
		addrs, err := net.DefaultResolver.LookupHost(ctx, host)
		if err != nil {
			found = append(found, checkup.Found("names", checkup.Warning, "%s is not known here: %v", host, err).Do("see that clients and all brokers can look it up"))
			continue
		}
		if other := named[addrs[0]]; other != "" {
			found = append(found, checkup.Found("names", checkup.Problem, "%s and %s are both %s", other, host, addrs[0]).Do("give each broker a machine of its own"))
		}
		named[addrs[0]] = host
		here = here || slices.ContainsFunc(addrs, isOwn)
	}
	return found, here
}

func isOwn(ip string) bool {
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	return err == nil && l.Close() == nil
}

// listeners are the addresses that brokers will bind on this machine.
func (p *plan) listeners() (addrs []string) {
	hosts := []string{"0.0.0.0"}
	if onOneMachine(p.hosts) {
		hosts = p.hosts
	}

	for _, host := range hosts {
		for _, port := range []string{"9092", "9095", "2379", "2380", "9644"} {
			addrs = append(addrs, net.JoinHostPort(host, port))
		}
	}
	return addrs
}

func (p *plan) checkMachine(ctx context.Context) []checkup.Finding {
	found := append(checkup.Ports(p.listeners()...), checkup.Clock())
	dir := p.dataDir
	for errors.Is(system.Writable(dir), syscall.ENOENT) {
		dir = filepath.Dir(dir)
	}
	if errors.Is(system.Writable(dir), syscall.EACCES) {
		return append(found, checkup.Found("disk", checkup.Warning, "you may not write to %s: it was not checked", dir).Do(askDoctor))
	}
	return append(found, checkup.Disk(ctx, p.dataDir)...)
}

// checkStore opens the store as the brokers will, with the keys in a file.
func (p *plan) checkStore(ctx context.Context) []checkup.Finding {
	problem := func(err error) []checkup.Finding {
		return []checkup.Finding{checkup.Found("store", checkup.Problem, "%v", err)}
	}
	if !p.storeIsRemote() {
		return nil // its directories would be this user's, not the broker's
	}
	dir, err := os.MkdirTemp("", "thermocline-init-")
	if err != nil {
		return problem(err)
	}
	defer os.RemoveAll(dir)
	c, err := p.config(dir)
	if err = errors.Join(err, p.writeKeys(dir)); err != nil {
		return problem(err)
	}
	s, err := storeurl.Open(ctx, c.Store(), object.Options{})
	if err != nil {
		return problem(err)
	}
	defer object.Close(s)
	if errors.Is(s.List(ctx, format.MarkerKey, "", func(object.Info) bool { return false }), object.ErrNoBucket) {
		buckets, can := object.As[object.Buckets](s)
		if !p.createBucket || !can {
			return []checkup.Finding{checkup.Found("store", checkup.Problem, "%s: the bucket does not exist", s).Do("give --create-bucket, or create it with the store's tools")}
		}
		if err := buckets.CreateBucket(ctx); err != nil {
			return []checkup.Finding{checkup.Found("store", checkup.Problem, "%s: creating the bucket failed: %v", s, err).
				Do("make it with the store's tools (MinIO: mc mb), or allow these keys s3:CreateBucket")}
		}
	}
	found := checkup.Store(ctx, s)
	if checkup.Worst(found) == checkup.Problem {
		return found
	}
	if p.secondSite {
		return append(found, checkCopy(ctx, s))
	}
	if _, err := s.Head(ctx, format.MarkerKey); err == nil {
		found = append(found, checkup.Found("store", checkup.Problem, "%s belongs to a cluster already", s).
			Do("name another bucket or prefix; for brokers on a copy, give --second-site; to bring that cluster back, give --force and see thermocline restore"))
	}
	return found
}

// risks are what works, and is unsafe or needs a step more.
func (p *plan) risks() (found []checkup.Finding) {
	warn := func(holds bool, subject, what, remedy string) {
		if holds {
			found = append(found, checkup.Found(subject, checkup.Warning, "%s", what).Do(remedy))
		}
	}
	t, err := storeurl.Parse(p.store)
	exposed := err == nil && (t.MinIO != nil && !t.MinIO.Secure || t.S3 != nil && strings.HasPrefix(t.S3.Endpoint, "http:"))
	warn(exposed, "store", "records travel to it unencrypted", "if it speaks TLS, add secure=true to a minio URL, or name an https endpoint")
	warn(!p.storeIsRemote(), "store", "it is lost with this machine, and was not tried", "use an S3 store; else keep the directory below "+defaultDataDir+", where the service may write")
	warn(len(p.hosts) == 1, "replicas", "with one broker, the loss of its disk loses what is not in the store yet", "name three machines")
	warn(p.plaintext, "security", "whoever reaches the ports may read, write and delete everything", "leave out --plaintext, or keep all ports on a trusted network")
	warn(onOneMachine(p.hosts), "replicas", "all brokers are on this machine, and fail with it", "name three machines once the trial is over")
	warn(!onOneMachine(p.hosts) && !strings.HasPrefix(p.dataDir+"/", defaultDataDir+"/"), "disk", "the packages' service may not write to "+p.dataDir,
		"give it to the user thermocline, and add ReadWritePaths="+p.dataDir+" with: systemctl edit thermocline")
	return found
}
