package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/login"
	"thermocline/metadata/settings"
)

// Users are a page of those who have a password.
type Users struct {
	Total int               `json:"total"`
	Users survey.List[User] `json:"users"`
}

// User is somebody with a password.
type User struct {
	Name       string              `json:"name"`
	Mechanisms survey.List[string] `json:"mechanisms"`
}

func listUsers(c *call, in search) (Users, error) {
	described, err := c.admin().DescribeUserSCRAMs(c.ctx)
	var all []User
	for _, d := range described.Sorted() {
		u := User{Name: d.User}
		for _, info := range d.CredInfos {
			u.Mechanisms = append(u.Mechanisms, info.Mechanism.String())
		}
		if in.finds(u.Name) {
			all = append(all, u)
		}
	}
	return Users{len(all), page(all, in.paging)}, err
}

type ofUser struct {
	User string `path:"user" json:"-"`
}

type password struct {
	ofUser
	Password string `json:"password"`
}

// putUser sends a request for each mechanism, since one may name a user only once. Salt and
// iterations, which any stranger is told, are like those of users who do not exist.
func putUser(c *call, in password) (Nothing, error) {
	if in.Password == "" {
		return Nothing{}, invalid("the password is empty")
	}
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		salt, salted, err := login.SaltPassword(m.String(), in.Password, login.MinIterations)
		if err == nil {
			err = c.alterUser(in.User, nil, []kadm.UpsertSCRAM{{User: in.User, Mechanism: m, Iterations: login.MinIterations, Salt: salt, SaltedPassword: salted}})
		}
		if err != nil {
			return Nothing{}, err
		}
	}
	return Nothing{}, nil
}

func deleteUser(c *call, in ofUser) (Nothing, error) {
	described, err := c.admin().DescribeUserSCRAMs(c.ctx, in.User)
	user := described[in.User]
	err = explained(cmp.Or(err, user.Err), user.ErrMessage)
	for _, info := range user.CredInfos {
		err = cmp.Or(err, c.alterUser(in.User, []kadm.DeleteSCRAM{{User: in.User, Mechanism: info.Mechanism}}, nil))
	}
	return Nothing{}, err
}

func (c *call) alterUser(name string, del []kadm.DeleteSCRAM, put []kadm.UpsertSCRAM) error {
	altered, err := c.admin().AlterUserSCRAMs(c.ctx, del, put)
	return explained(cmp.Or(err, altered[name].Err), altered[name].ErrMessage)
}

// ACLs are a page of them.
type ACLs struct {
	// Enforced is false without an authorizer: then all is allowed.
	Enforced bool             `json:"enforced"`
	Total    int              `json:"total"`
	ACLs     survey.List[ACL] `json:"acls"`
}

// ACL is one rule, in Kafka's words.
type ACL struct {
	// Principal is like User:alice, or User:* for all.
	Principal string `json:"principal"`
	// Host is an address, or * for all.
	Host string `json:"host"`
	// Permission is ALLOW or DENY.
	Permission kmsg.ACLPermissionType `json:"permission"`
	// Operation is READ, WRITE, DESCRIBE, ALL and so on.
	Operation kmsg.ACLOperation `json:"operation"`
	// Resource is TOPIC, GROUP, TRANSACTIONAL_ID or CLUSTER.
	Resource kmsg.ACLResourceType `json:"resource"`
	// Pattern is LITERAL or PREFIXED.
	Pattern kmsg.ACLResourcePatternType `json:"pattern"`
	Name    string                      `json:"name"`
}

// check refuses what would be a filter for many.
func (a *ACL) check() error {
	if a.Permission <= kmsg.ACLPermissionTypeAny || a.Operation <= kmsg.ACLOperationAny || a.Resource <= kmsg.ACLResourceTypeAny || a.Pattern <= kmsg.ACLResourcePatternTypeMatch {
		return invalid("name one permission, operation, resource and pattern")
	}
	return nil
}

func listACLs(c *call, in search) (ACLs, error) {
	req := kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	resp, err := req.RequestWith(c.ctx, c.here())
	if err != nil || resp.ErrorCode == kerr.SecurityDisabled.Code {
		return ACLs{}, err
	}
	var all []ACL
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			if in.finds(a.Principal) || in.finds(r.ResourceName) {
				all = append(all, ACL{a.Principal, a.Host, a.PermissionType, a.Operation, r.ResourceType, r.ResourcePatternType, r.ResourceName})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b ACL) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Operation, b.Operation))
	})
	return ACLs{true, len(all), page(all, in.paging)}, coded(resp.ErrorCode, resp.ErrorMessage)
}

func createACL(c *call, a ACL) (Nothing, error) {
	if err := a.check(); err != nil {
		return Nothing{}, err
	}
	req := kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: a.Resource, ResourceName: a.Name, ResourcePatternType: a.Pattern, Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission,
	}}}
	resp, err := req.RequestWith(c.ctx, c.here())
	if err != nil {
		return Nothing{}, err
	}
	return Nothing{}, coded(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage)
}

func deleteACL(c *call, a ACL) (Nothing, error) {
	if err := a.check(); err != nil {
		return Nothing{}, err
	}
	req := kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: a.Resource, ResourceName: &a.Name, ResourcePatternType: a.Pattern, Principal: &a.Principal, Host: &a.Host, Operation: a.Operation, PermissionType: a.Permission,
	}}}
	resp, err := req.RequestWith(c.ctx, c.here())
	if err != nil {
		return Nothing{}, err
	}
	r := resp.Results[0]
	if len(r.MatchingACLs) == 0 {
		return Nothing{}, cmp.Or(coded(r.ErrorCode, r.ErrorMessage), gate.Refuse(http.StatusNotFound, "there is no such ACL"))
	}
	return Nothing{}, coded(r.MatchingACLs[0].ErrorCode, r.MatchingACLs[0].ErrorMessage)
}

// Kafka's names for a fetch quota.
const (
	limitEntity = "client-id"
	limitQuota  = "consumer_byte_rate"
)

// Limits are those of single client ids.
type Limits struct {
	Limits survey.List[Limit] `json:"limits"`
}

// Limit is the quota consumer_byte_rate of a client id.
type Limit struct {
	ClientID string `json:"client_id"`
	// Rate holds at each broker; 0 lifts the limit.
	Rate int64 `json:"bytes_per_second"`
}

func listLimits(c *call, _ Nothing) (out Limits, _ error) {
	quotas, err := c.admin().DescribeClientQuotas(c.ctx, true, []kadm.DescribeClientQuotaComponent{{Type: limitEntity, MatchType: kmsg.QuotasMatchTypeAny}})
	for _, q := range quotas {
		for _, v := range q.Values {
			if name := q.Entity[0].Name; name != nil && v.Key == limitQuota {
				out.Limits = append(out.Limits, Limit{*name, int64(settings.ByteRate(v.Value))})
			}
		}
	}
	slices.SortFunc(out.Limits, func(a, b Limit) int { return cmp.Compare(a.ClientID, b.ClientID) })
	return out, err
}

func setLimit(c *call, l Limit) (Nothing, error) {
	altered, err := c.admin().AlterClientQuotas(c.ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: limitEntity, Name: &l.ClientID}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: limitQuota, Value: float64(l.Rate), Remove: l.Rate == 0}},
	}})
	if err != nil {
		return Nothing{}, err
	}
	return Nothing{}, explained(altered[0].Err, altered[0].ErrMessage)
}
