package broker

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A shard is led away from its home, again if the balancer is quicker than the request.
func TestPreferredElection(t *testing.T) {
	w := newWard(t, 3)
	cl, view := w.client(), w.brokers[0].view
	defer cl.Close()
	row := view.Cluster().Shard(view.Topic("t").Shards[0])
	away := row.Home%3 + 1
	req := kmsg.NewPtrElectLeadersRequest()
	req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	home, _ := w.brokers[row.Home-1].replicas.Get(row.ID)
	other, _ := w.brokers[away-1].replicas.Get(row.ID)
	until(t, func() error {
		if !other.Leadership().Ready {
			home.HandTo(row, away)
			return errors.New("the shard has not left its home")
		}
		resp, err := req.RequestWith(w.ctx, cl.Broker(int(away)))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	until(t, func() error {
		if !home.Leadership().Ready {
			return errors.New("its home does not lead")
		}
		return nil
	})
	w.write(1)
	w.read()
}
