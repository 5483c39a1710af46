package embedded

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func TestAMemberThatHasStoppedItselfRefusesRequests(t *testing.T) {
	s := &Server{c: Config{DataDir: t.TempDir(), ClientAddr: "127.0.0.1:0"}}
	if err := s.c.normalize(); err != nil {
		t.Fatal(err)
	}
	ec, err := s.c.embed()
	if err != nil {
		t.Fatal(err)
	}
	ec.InitialCluster = s.c.Name + "=" + s.c.address()[0]

	e, err := s.begin(t.Context(), ec)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	<-e.Server.ReadyNotify()

	conn, err := grpc.NewClient(e.Clients[0].Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	client := pb.NewMaintenanceClient(conn)
	if _, err := client.Status(t.Context(), &pb.StatusRequest{}); err != nil {
		t.Fatal(err)
	}

	e.Server.HardStop()
	if _, err := client.Status(t.Context(), &pb.StatusRequest{}); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("expected %v, found %v", rpctypes.ErrGRPCStopped, err)
	}
}
