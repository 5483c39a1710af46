package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
)

// DescribeClientQuotas v0-1 (KIP-546): the entities that have the filter's parts and, if it is
// strict, no others.
func describeClientQuotasAPI(c *Control) wire.API {
	return wire.Handle(wire.API{Key: 48, Name: "DescribeClientQuotas", Max: 1}, kmsg.NewPtrDescribeClientQuotasRequest, c.handleDescribeClientQuotas)
}

func (c *Control) handleDescribeClientQuotas(r *wire.Request, req *kmsg.DescribeClientQuotasRequest) {
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	filter, no := quotaFilterOf(req)
	if no = cmp.Or(admit(r, acl.DescribeConfigs, 1), no); !no.ok() {
		resp.ErrorCode, resp.ErrorMessage = no.code, no.text
		r.Finish(resp)
		return
	}
	if err := r.Expect(c.Quotas.Len() * describedBytes); err != nil {
		r.Abort(err)
		return
	}
	resp.ErrorMessage, resp.Entries = new(string), []kmsg.DescribeClientQuotasResponseEntry{}
	for e, rates := range c.Quotas.Quotas() {
		if filter.matches(e) {
			resp.Entries = append(resp.Entries, describedQuotas(e, rates))
		}
	}
	r.Finish(resp)
}

type quotaFilter struct {
	parts   quota.Entity
	anyName [len(quota.Types)]bool
	strict  bool
}

func quotaFilterOf(req *kmsg.DescribeClientQuotasRequest) (f quotaFilter, no outcome) {
	f.strict = req.Strict
	for _, c := range req.Components {
		i, err := slices.Index(quota.Types[:], c.EntityType), f.parts.Add(c.EntityType, quota.PartOf(c.Match))
		switch {
		case i < 0 && c.EntityType != "":
			return f, outcomeOf(kerr.UnsupportedVersion, err)
		case err != nil:
			return f, invalid(err)
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return f, invalid(fmt.Errorf("match type %d is not known", c.MatchType))
		case (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return f, invalid(errors.New("an exact match needs a name, and no other has one"))
		}
		f.anyName[i] = c.MatchType == kmsg.QuotasMatchTypeAny
	}
	return f, outcome{}
}

func (f *quotaFilter) matches(e quota.Entity) bool {
	for i, wanted := range f.parts {
		if fits := e[i] == wanted || f.anyName[i] && e[i].Set || !wanted.Set && !f.strict; !fits {
			return false
		}
	}
	return true
}

func describedQuotas(e quota.Entity, rates quota.Rates) (out kmsg.DescribeClientQuotasResponseEntry) {
	for i, p := range e {
		if p.Default {
			out.Entity = append(out.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: quota.Types[i]})
		} else if p.Set {
			out.Entity = append(out.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: quota.Types[i], Name: &p.Name})
		}
	}
	for k, rate := range rates {
		if rate > 0 {
			out.Values = append(out.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: quota.Kind(k).String(), Value: rate})
		}
	}
	return out
}
