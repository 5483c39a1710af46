package login

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/xdg-go/scram"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// AlterUserScramCredentials v0.
//
// Each user has a result of its own, and one change at most, as in Kafka with KRaft. A
// change counts for logins from then on; sessions that have begun go on.
func alterUserScramCredentialsAPI(u users) wire.API {
	return wire.Handle(wire.API{Key: 51, Name: "AlterUserScramCredentials", EntryBytes: 2048}, kmsg.NewPtrAlterUserSCRAMCredentialsRequest, u.handleAlter)
}

// alterWait bounds a request, which has no time-out of its own: less than clients wait.
const alterWait = 25 * time.Second

// alteration is what a request asks for one user.
type alteration struct {
	user      string
	mechanism int8
	upsert    *kmsg.AlterUserSCRAMCredentialsRequestUpsertion // nil: a deletion
	twice     bool
}

// refusal is a broken rule, with Kafka's code for it.
type refusal struct {
	code *kerr.Error
	text string
}

func (r refusal) Error() string { return r.text }

func (u users) handleAlter(r *wire.Request, req *kmsg.AlterUserSCRAMCredentialsRequest) {
	if n := len(req.Deletions) + len(req.Upsertions); n > maxUsers {
		r.Abort(fmt.Errorf("expected at most %d credentials, found %d", maxUsers, n))
		return
	}
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	if no := r.Denied(acl.Alter, acl.Cluster); no != nil {
		for _, a := range alterations(req) {
			resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: a.user, ErrorCode: no.Code, ErrorMessage: &no.Description})
		}
		r.Finish(resp)
		return
	}
	r.GoFor(alterWait, func(ctx context.Context) {
		room := maxUsers - len(u.DynamicConfigs(userRows))
		for _, a := range alterations(req) {
			res := kmsg.AlterUserSCRAMCredentialsResponseResult{User: a.user}
			if err := u.update(ctx, userRows, a.user, func(row map[string]string) error { return a.apply(row, &room) }); err != nil {
				why := refusal{kerr.RequestTimedOut, "the metadata store has not confirmed the change: " + err.Error()}
				errors.As(err, &why)
				res.ErrorCode, res.ErrorMessage, r.Failed = why.code.Code, &why.text, true
			}
			resp.Results = append(resp.Results, res)
		}
		r.Finish(resp)
	})
}

// alterations lists each user of a request once.
func alterations(req *kmsg.AlterUserSCRAMCredentialsRequest) (all []alteration) {
	at := map[string]int{}
	add := func(a alteration) {
		if i, ok := at[a.user]; ok {
			all[i].twice = true
			return
		}
		at[a.user], all = len(all), append(all, a)
	}
	for _, d := range req.Deletions {
		add(alteration{user: d.Name, mechanism: d.Mechanism})
	}
	for i, up := range req.Upsertions {
		add(alteration{user: up.Name, mechanism: up.Mechanism, upsert: &req.Upsertions[i]})
	}
	return all
}

// apply changes the user's row. A new user takes one of room.
func (a alteration) apply(row map[string]string, room *int) error {
	i := slices.IndexFunc(variants, func(v variant) bool { return v.code == a.mechanism })
	switch {
	case a.user == "" || len(a.user) > maxNameBytes || !utf8.ValidString(a.user):
		return refusal{kerr.UnacceptableCredential, fmt.Sprintf("a user's name is 1 to %d bytes of UTF-8", maxNameBytes)}
	case i < 0:
		return refusal{kerr.UnsupportedSaslMechanism, "the mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512"}
	}
	v, up := variants[i], a.upsert
	switch {
	case up == nil && row[v.name] == "":
		return refusal{kerr.ResourceNotFound, "user " + a.user + " has no credential of " + v.name}
	case up != nil && (up.Iterations < MinIterations || up.Iterations > MaxIterations):
		return refusal{kerr.UnacceptableCredential, fmt.Sprintf("iterations: expected %d to %d, found %d", MinIterations, MaxIterations, up.Iterations)}
	case up != nil && (len(up.Salt) > maxSaltBytes || len(up.SaltedPassword) == 0):
		return refusal{kerr.UnacceptableCredential, fmt.Sprintf("expected a salted password, and a salt of at most %d bytes", maxSaltBytes)}
	case a.twice:
		return refusal{kerr.DuplicateResource, "the request alters user " + a.user + " twice: send one for each mechanism"}
	case up == nil:
		delete(row, v.name)
		return nil
	case len(row) == 0:
		if *room--; *room < 0 {
			return refusal{kerr.PolicyViolation, fmt.Sprintf("a cluster has at most %d users", maxUsers)}
		}
	}
	row[v.name] = encodeCredential(v.ofSalted(up.SaltedPassword, scram.KeyFactors{Salt: string(up.Salt), Iters: int(up.Iterations)}))
	return nil
}
