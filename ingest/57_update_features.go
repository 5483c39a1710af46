package ingest

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// UpdateFeatures v0-2.
//
// Features rise by themselves once all brokers know them, and never fall. So an update to the level
// in force succeeds, and any other is refused. As in Kafka, one refusal fails the whole request.
func updateFeaturesAPI(s *quorumHandler) wire.API {
	return wire.Handle(wire.API{Key: 57, Name: "UpdateFeatures", Max: 2}, kmsg.NewPtrUpdateFeaturesRequest, s.handleUpdateFeatures)
}

func (s *quorumHandler) handleUpdateFeatures(r *wire.Request, req *kmsg.UpdateFeaturesRequest) {
	resp := kmsg.NewPtrUpdateFeaturesResponse()
	err := denied(r, acl.Alter, acl.Cluster)
	inForce := features(s.cluster)

	for i := 0; i < len(req.FeatureUpdates) && err == nil; i++ {
		u := &req.FeatureUpdates[i]
		level := int16(0)
		if at := slices.IndexFunc(inForce, func(f wire.Feature) bool { return f.Name == u.Feature }); at >= 0 {
			level = inForce[at].Level
		}
		if u.MaxVersionLevel != level {
			err = refuse(kerr.InvalidUpdateVersion, fmt.Sprintf("feature %.100q is at level %d and cannot be set to %d: features follow the brokers' version by themselves", u.Feature, level, u.MaxVersionLevel))
		}
		resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature})
	}

	if err != nil {
		resp.ErrorCode = code(err)
		resp.ErrorMessage = message(err)
		resp.Results = nil
	}
	r.Finish(resp)
}
