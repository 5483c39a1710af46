package login

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// DescribeUserScramCredentials v0.
//
// It tells mechanisms and iterations, never a salt or a key. No names means all users.
func describeUserScramCredentialsAPI(u users) wire.API {
	return wire.Handle(wire.API{Key: 50, Name: "DescribeUserScramCredentials"}, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest, u.handleDescribe)
}

// describedBytes is about what a user takes while an answer is made.
const describedBytes = 256

func (u users) handleDescribe(r *wire.Request, req *kmsg.DescribeUserSCRAMCredentialsRequest) {
	if len(req.Users) > maxUsers {
		r.Abort(fmt.Errorf("expected at most %d users, found %d", maxUsers, len(req.Users)))
		return
	}
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	resp.ErrorMessage = new(string)
	if no := r.Denied(acl.Describe, acl.Cluster); no != nil {
		resp.ErrorCode, resp.ErrorMessage = no.Code, nil
		for range req.Users { // without their names, as Kafka answers
			resp.Results = append(resp.Results, kmsg.DescribeUserSCRAMCredentialsResponseResult{ErrorCode: no.Code})
		}
		r.Finish(resp)
		return
	}
	var names []string
	times := map[string]int{}
	for _, user := range req.Users {
		if times[user.Name]++; times[user.Name] == 1 {
			names = append(names, user.Name)
		}
	}
	if len(req.Users) == 0 {
		for _, row := range u.DynamicConfigs(userRows) {
			names = append(names, row.Name)
		}
	}
	if err := r.Expect(len(names) * describedBytes); err != nil {
		r.Abort(err)
		return
	}
	for _, name := range names {
		resp.Results = append(resp.Results, u.describe(name, times[name] > 1))
	}
	r.Finish(resp)
}

func (u users) describe(name string, twice bool) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	res := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name, ErrorMessage: new(string)}
	if twice {
		res.ErrorCode, res.ErrorMessage = kerr.DuplicateResource.Code, new("the request names user "+name+" twice")
		return res
	}
	row := u.DynamicConfig(userRows, name).Config
	for _, v := range variants {
		if c, ok := v.in(row); ok {
			res.CredentialInfos = append(res.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{Mechanism: v.code, Iterations: int32(c.Iters)})
		}
	}
	if len(res.CredentialInfos) == 0 {
		res.ErrorCode, res.ErrorMessage = kerr.ResourceNotFound.Code, new("user "+name+" has no credentials")
	}
	return res
}
