package embedded

import (
	"context"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
)

// startEtcd starts a member that refuses requests once it stops. A removed member closes its database
// by itself, while its clients are still connected. A request for its status would then crash the process.
func startEtcd(ec *embed.Config) (*embed.Etcd, error) {
	var started atomic.Pointer[embed.Etcd]
	guard := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if e := started.Load(); e != nil && closed(e.Server.StoppingNotify()) {
			return nil, rpctypes.ErrGRPCStopped
		}
		return handle(ctx, request)
	}
	ec.GRPCAdditionalServerOptions = []grpc.ServerOption{grpc.ChainUnaryInterceptor(guard)}

	e, err := embed.StartEtcd(ec)
	started.Store(e)
	return e, err
}
