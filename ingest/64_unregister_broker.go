package ingest

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// UnregisterBroker v0.
//
// A broker that has stopped and holds nothing needs no unregistering: clients are not told of it,
// and nothing waits for it. For such a one the request succeeds. For any other it says what to do.
func unregisterBrokerAPI(s *quorumHandler) wire.API {
	return wire.Handle(wire.API{Key: 64, Name: "UnregisterBroker"}, kmsg.NewPtrUnregisterBrokerRequest, s.handleUnregisterBroker)
}

func (s *quorumHandler) handleUnregisterBroker(r *wire.Request, req *kmsg.UnregisterBrokerRequest) {
	resp := kmsg.NewPtrUnregisterBrokerResponse()
	err := denied(r, acl.Alter, acl.Cluster)
	if err == nil {
		err = s.hasLeft(metadata.BrokerID(req.BrokerID))
	}

	resp.ErrorCode, resp.ErrorMessage = code(err), message(err)
	r.Finish(resp)
}

func (s *quorumHandler) hasLeft(id metadata.BrokerID) error {
	brokers := s.registered()
	switch at := findReported(brokers, id); {
	case at < 0:
		return refuse(kerr.BrokerIDNotRegistered, fmt.Sprintf("broker %d is not registered", id))
	case brokers[at].Replicas > 0 || brokers[at].EtcdMember:
		return refuse(kerr.InvalidRequest, fmt.Sprintf("broker %d still holds replicas or metadata: move them with `thermocline broker drain %d`", id, id))
	case brokers[at].Alive:
		return refuse(kerr.InvalidRequest, fmt.Sprintf("broker %d is running: stop it", id))
	}
	return nil
}
