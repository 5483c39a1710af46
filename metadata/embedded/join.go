package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

const (
	// askMajority bounds a question that a majority has to answer.
	askMajority = 3 * time.Second
	// changeMembers bounds one change of the members. etcd drops one that is asked
	// for while another is on its way, and does not say so.
	changeMembers = 500 * time.Millisecond
	// learnersMax: all but one member of a new cluster may join at the same time.
	learnersMax = membersMax - 1
)

// errRemoved: etcd has stopped as a removed member does. Only Server.removed proves that it is one.
var errRemoved = errors.New("the other members have taken this one out of the cluster")

// errFull: there is no place for this member.
var errFull = errors.New("the cluster has all its members without this one")

// others connects to the members that serve clients and have a vote.
func (c *Config) others(found []peer) (*clientv3.Client, error) {
	var endpoints []string
	for i := range found {
		for _, m := range found[i].members {
			if !m.Learner && !c.mine(m.Name, m.PeerURLs) {
				endpoints = append(endpoints, m.endpoints()...)
			}
		}
	}
	if len(endpoints) == 0 {
		return nil, errors.New("none of them serves clients yet")
	}
	slices.Sort(endpoints)
	return c.TLS.dial(slices.Compact(endpoints)...)
}

// mine tells the entry of this member, or of the one whose place it takes.
func (c *Config) mine(name string, urls []string) bool {
	return name == c.Name || slices.Contains(urls, c.address()[0])
}

// removed tells whether a majority has taken the member of this directory out.
func (s *Server) removed(ctx context.Context, found []peer) bool {
	listed := false
	for _, p := range found {
		if len(p.members) > 0 && p.cluster == s.memory.Cluster {
			listed = true
			for _, m := range p.members {
				if fmt.Sprintf("%x", m.ID) == s.memory.Member {
					return false
				}
			}
		}
	}
	if !listed {
		return false
	}
	// One of them may be behind, and not know of this member yet.
	client, err := s.c.others(found)
	if err != nil {
		return false
	}
	defer func() { _ = client.Close() }() // what it was for is done
	within, cancel := context.WithTimeout(ctx, askMajority)
	defer cancel()
	now, err := client.MemberList(within)
	if err != nil || fmt.Sprintf("%x", now.Header.ClusterId) != s.memory.Cluster { // another cluster may have a member's address
		return false
	}
	return !slices.ContainsFunc(now.Members, func(m *pb.Member) bool { return fmt.Sprintf("%x", m.ID) == s.memory.Member })
}

// address is where the others are to find this member, as etcd has it.
func (c *Config) address() []string { return []string{c.TLS.url(c.InitialCluster[c.Name])} }

// moved tells the others where this member is now, if they look for it elsewhere:
// they would not reach it, and it would hear of no leader.
func (s *Server) moved(ctx context.Context, found []peer) error {
	for i := range found {
		for _, m := range found[i].members {
			if m.Learner || fmt.Sprintf("%x", m.ID) != s.memory.Member || slices.Equal(m.PeerURLs, s.c.address()) {
				continue
			}
			client, err := s.c.others(found)
			if err != nil {
				return err
			}
			defer func() { _ = client.Close() }() // what it was for is done, or has failed
			within, cancel := context.WithTimeout(ctx, askMajority)
			defer cancel()
			_, err = client.MemberUpdate(within, m.ID, s.c.address())
			return err
		}
	}
	return nil
}

// readdress is moved for a member that serves: one that was alone until now, and may
// have had an address that only it understands, or one whose scheme changes.
func (s *Server) readdress(ctx context.Context, e *embed.Etcd) error {
	self := e.Server.Cluster().Member(e.Server.MemberID())
	if self == nil || slices.Equal(self.PeerURLs, s.c.address()) && s.memory.Scheme != schemeChanging {
		return nil
	}
	within, cancel := context.WithTimeout(ctx, askMajority)
	defer cancel()
	for {
		err := change(within, func(ctx context.Context) error { // the others may be at the same
			_, err := e.Server.UpdateMember(ctx, membership.Member{ID: self.ID, RaftAttributes: membership.RaftAttributes{PeerURLs: s.c.address()}})
			return err
		})
		if err == nil {
			s.memory.Scheme = s.c.TLS.scheme()
			return s.memory.note(s.memory.Step)
		}
		if pause(within) != nil {
			return err
		}
	}
}

// join lets the members that remember take this one in, as a learner: one that
// has lost its data has forgotten its votes, and must not go on as the old one.
// It returns the cluster to begin with.
//
// Members join one at a time, in the order of their names: while two begin at once,
// each waits for the other's answer, for ten seconds. alone: the others had their turn.
func (s *Server) join(ctx context.Context, found []peer, alone bool) (members string, err error) {
	for i := range found {
		if first := &found[i]; !alone && first.present != nil && first.name < s.c.Name {
			return "", fmt.Errorf("%s joins first", first)
		}
	}
	client, err := s.c.others(found)
	if err != nil {
		return "", err
	}
	defer func() { _ = client.Close() }() // what it was for is done, or has failed
	within, cancel := context.WithTimeout(ctx, askMajority)
	defer cancel()
	now, err := client.MemberList(within)
	if err != nil {
		return "", err
	}
	if s.c.Vacant != nil {
		if err := s.c.Vacant(ctx, client); err != nil {
			return "", err
		}
	}
	if err := s.c.checkDistinct(ctx, now.Members); err != nil {
		return "", err
	}
	var rest []string
	in := false
	for _, m := range now.Members {
		if !s.c.mine(m.Name, m.PeerURLs) {
			if m.Name == "" && !alone && !s.c.yields(found, m.PeerURLs) {
				return "", fmt.Errorf("%s joins first", strings.Join(m.PeerURLs, ", "))
			}
			if at := s.c.InitialCluster[m.Name]; at != "" && !alone && !slices.Contains(m.PeerURLs, s.c.TLS.url(at)) {
				return "", fmt.Errorf("%s has yet to say that it is at %s now, not at %s", m.Name, at, strings.Join(m.PeerURLs, ", "))
			}
			rest = append(rest, entry(m)...)
			continue
		}
		if in = m.ID == s.added; in {
			continue // taken in a moment ago, and not begun
		}
		err := change(ctx, func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, m.ID)
			return err
		})
		if err != nil {
			return "", fmt.Errorf("taking the former member %x out: %w", m.ID, err)
		}
		s.c.Logger.Warn("etcd: this member's data is missing: it rejoins as a new member", "member", s.c.Name)
	}
	if len(rest) > membersMax || len(rest) == membersMax && !s.c.replaces {
		return "", fmt.Errorf("%w (%s): %w", errFull, strings.Join(rest, ", "), ErrRefused)
	}
	if !in {
		err := change(ctx, func(ctx context.Context) error {
			taken, err := client.MemberAddAsLearner(ctx, s.c.address())
			if err == nil {
				s.added = taken.Member.ID
			}
			return err
		})
		if err != nil {
			return "", fmt.Errorf("being taken in: %w", err)
		}
	}
	if err := s.memory.note(joining); err != nil {
		return "", err
	}
	rest = append(rest, s.c.Name+"="+s.c.address()[0])
	slices.Sort(rest)
	return strings.Join(rest, ","), nil
}

// yields tells that a member that was taken in has not begun yet, and waits: those
// that join before this one were looked at first.
func (c *Config) yields(found []peer, urls []string) bool {
	return slices.ContainsFunc(found, func(p peer) bool { return p.present != nil && slices.Contains(urls, c.TLS.url(p.addr)) })
}

// change bounds one change of the members.
func change(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeMembers)
	defer cancel()
	return f(ctx)
}

// entry is a member as etcd's configuration names it. One that has been taken in
// and has not begun has no name yet.
func entry(m *pb.Member) (list []string) {
	name := m.Name
	if name == "" {
		name = fmt.Sprintf("%x", m.ID)
	}
	for _, u := range m.PeerURLs {
		list = append(list, name+"="+u)
	}
	return list
}
