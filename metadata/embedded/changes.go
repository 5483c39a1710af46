package embedded

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"thermocline/metadata/membership"
)

const (
	// dueFor is how long a step must have been due: the brokers' views agree by then.
	dueFor = 2 * time.Second
	// turnAfter is how much later each further candidate tries, and one that could not take its ports again.
	turnAfter = 15 * time.Second
	// joinWithin bounds how long a learner may take to get its vote. After that its broker leaves
	// the other candidates as long again.
	joinWithin = time.Minute

	joinRemedy    = "The other brokers must reach its etcd.listen.peer and etcd.listen.client, and a certificate must name its host"
	addressRemedy = "if members or their addresses have changed, write the present ones in etcd.initial.cluster"
)

// changes is a node's progress with the steps of package membership.
type changes struct {
	// step has been due since then.
	step  string
	since time.Time
	// joinBy is set while this broker joins; it does not begin to before notBefore.
	joinBy, notBefore time.Time
}

func (c *changes) joining() bool { return !c.joinBy.IsZero() }

// due returns for how long a step has been the next one.
func (c *changes) due(step membership.Step) time.Duration {
	if now := fmt.Sprint(step.Join, step.Remove); now != c.step {
		c.step = now
		c.since = time.Now()
	}
	return time.Since(c.since)
}

// mayJoin tells whether it is the turn of the candidate at a position of a step that has been due for so long.
func (c *changes) mayJoin(turn int, due time.Duration) bool {
	return turn >= 0 && due >= dueFor+time.Duration(turn)*turnAfter && time.Now().After(c.notBefore)
}

// change does this broker's part of the next step: a candidate joins by itself, and etcd's leader
// removes. serving is the broker's member, if it serves.
func (n *Node) change(ctx context.Context, state membership.State, serving *Server) {
	step := state.Next()
	due := n.changes.due(step)
	turn := slices.Index(step.Join, n.c.Broker)
	votes := slices.ContainsFunc(state.Members, func(m membership.Member) bool { return m.Broker == n.c.Broker && !m.Learner })
	if votes {
		turn = 0 // the others count on a member that this broker did not know of at its start
	}

	switch {
	case serving != nil && n.changes.joining():
		n.changes.joinBy = time.Time{}
		n.setJoinFailure(nil)
		n.c.Member.Logger.Info("etcd: this broker has become a member of the embedded etcd", "at", n.c.Addr)
	case serving != nil:
		if m := step.Remove; m != nil && due >= dueFor && (!m.Learner || due >= joinWithin) {
			if err := removeMember(ctx, serving, state, *m); err != nil && ctx.Err() == nil {
				n.c.Member.Logger.Warn("etcd: removing a member failed; will retry", "at", m.Addr, "error", err)
			}
		}
	case n.changes.joining():
		if late := time.Now().After(n.changes.joinBy); !votes && (late || turn < 0 && due >= dueFor) {
			n.abandonJoin(errors.New(n.member().Waiting()))
		}
	case n.member() == nil && n.c.Addr != "" && n.changes.mayJoin(turn, due):
		if err := n.join(ctx); err != nil {
			n.failedToJoin(err, turnAfter)
		}
	}
}

// join starts a member beside a broker that runs.
func (n *Node) join(ctx context.Context) error {
	c := n.c.Member
	// the broker's registration shows that it has no twin
	c.Known = true
	c.Vacant = nil
	c.replaces = true
	if err := c.checkPorts(ctx, n.c.Addr); err != nil {
		return err
	}

	server, err := n.start(ctx, c, n.roster.with(nil))
	if err != nil {
		return err
	}

	n.changes.joinBy = time.Now().Add(joinWithin)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.server = server
	return nil
}

// checkPorts finds what would leave the cluster with a member that nobody can use.
func (c *Config) checkPorts(ctx context.Context, addr string) error {
	clients, err := net.Listen("tcp", c.ClientAddr)
	if err != nil {
		return fmt.Errorf("etcd.listen.client: %w", err)
	}
	defer func() { _ = clients.Close() }() // it has accepted nothing

	members, err := net.Listen("tcp", c.PeerAddr)
	if err != nil {
		return fmt.Errorf("etcd.listen.peer: %w", err)
	}
	defer func() { _ = members.Close() }() // it has accepted nothing

	// Only a refusal counts: behind NAT a machine may not reach itself as the others do.
	switch conn, err := (&net.Dialer{Timeout: askPeer}).DialContext(ctx, "tcp", addr); {
	case err == nil:
		_ = conn.Close() // nothing was sent
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("etcd.listen.peer is %s, which the others would not reach: %w", c.PeerAddr, err)
	}

	if c.TLS.Client == nil {
		return nil
	}
	// Members check the name that they have dialled, which brokers do not.
	pair, err := tls.LoadX509KeyPair(c.TLS.Pair, c.TLS.Pair)
	if err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(addr)
	return pair.Leaf.VerifyHostname(host)
}

func (n *Node) abandonJoin(cause error) {
	n.closeMember(false)
	n.failedToJoin(cause, joinWithin)
}

func (n *Node) failedToJoin(cause error, pause time.Duration) {
	n.changes.joinBy = time.Time{}
	n.changes.notBefore = time.Now().Add(pause)
	n.setJoinFailure(cause)
	n.c.Member.Logger.Warn("etcd: this broker could not join the embedded etcd. "+joinRemedy, "at", n.c.Addr, "error", cause)
}

func (n *Node) setJoinFailure(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.joinFailure = err
}

// members is what a member that serves knows of the cluster; else it is empty.
func (s *Server) members() (p peer) {
	if s == nil || !s.served() || closed(s.done) {
		return p
	}

	cluster := s.etcd.Server.Cluster() // which does not change once it serves
	p.cluster = cluster.ID().String()
	for _, m := range cluster.Members() {
		p.members = append(p.members, remoteMember{
			ID:         uint64(m.ID),
			PeerURLs:   m.PeerURLs,
			Name:       m.Name,
			ClientURLs: m.ClientURLs,
			Learner:    m.IsLearner,
		})
	}
	return p
}

// removeMember removes one, if s leads and the members are still those that it was decided from.
func removeMember(ctx context.Context, s *Server, decided membership.State, member membership.Member) error {
	etcd := s.etcd.Server
	if etcd.Leader() != etcd.MemberID() {
		return nil
	}
	if member.ID == uint64(etcd.MemberID()) {
		return etcd.TryTransferLeadershipOnShutdown() // the next leader does it, without an election
	}

	ctx, cancel := context.WithTimeout(ctx, askMajority)
	defer cancel()
	if _, err := s.client.MemberList(ctx); err != nil { // after which all changes are applied here
		return err
	}
	if !slices.EqualFunc(s.members().members, decided.Members, func(a remoteMember, b membership.Member) bool { return a.member() == b }) {
		return nil
	}

	_, err := etcd.RemoveMember(ctx, member.ID)
	if err == nil {
		s.c.Logger.Info("etcd: a member was removed from the embedded etcd", "of_broker", member.Broker, "at", member.Addr)
	}
	return err
}
