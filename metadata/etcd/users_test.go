package etcd_test

import (
	"errors"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"thermocline/metadata"
	"thermocline/metadata/etcd"
)

func TestTwoClustersShareAnEtcdWithPasswords(t *testing.T) {
	srv, ctx := server(t, t.TempDir(), "127.0.0.1:0"), t.Context()
	defer closing(t, srv)()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	admin := srv.Client()
	for _, user := range []string{"a", "b", "root"} {
		must(admin.UserAdd(ctx, user, "of "+user))
		must(admin.RoleAdd(ctx, user))
		must(admin.RoleGrantPermission(ctx, user, "/"+user+"/", clientv3.GetPrefixRangeEnd("/"+user+"/"), clientv3.PermissionType(clientv3.PermReadWrite)))
		must(admin.UserGrantRole(ctx, user, user))
	}
	must(admin.AuthEnable(ctx))
	found := func(user, password, prefix string) (id string, _ error) {
		s, err := etcd.Open(etcd.Config{Endpoints: []string{srv.Endpoint()}, Username: user, Password: password, Prefix: prefix})
		if err != nil {
			return "", err
		}
		defer closing(t, s)()
		info, err := metadata.EnsureCluster(ctx, s, metadata.ClusterInfo{ID: user})
		return info.ID, err
	}
	for _, user := range []string{"a", "b"} {
		if id, err := found(user, "of "+user, "/"+user); err != nil || id != user {
			t.Errorf("expected cluster %s, found %q, %v", user, id, err)
		}
	}
	if _, err := found("a", "guessed", "/a"); err == nil || errors.Is(err, metadata.ErrUnavailable) || !strings.Contains(err.Error(), "etcd.password.file") {
		t.Errorf("a wrong password: expected an error that is final and names the setting, found %v", err)
	}
	must(asRoot(t, srv.Endpoint()).UserAddWithOptions(ctx, "certified", "", &clientv3.UserAddOptions{NoPassword: true}))
	if _, err := found("certified", "any", "/a"); err == nil || errors.Is(err, metadata.ErrUnavailable) {
		t.Errorf("a user that has no password: expected an error that is final, found %v", err)
	}
	for user, password := range map[string]string{"": "", "a": "of a"} {
		if _, err := found(user, password, "/b"); err == nil || !strings.Contains(err.Error(), "etcd.username") {
			t.Errorf("user %q below /b: expected an error that names the setting, found %v", user, err)
		}
	}
}

func asRoot(t *testing.T, endpoint string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Username: "root", Password: "of root"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestALoginWaitsOnlyForWhatMayPass(t *testing.T) {
	t.Parallel() // mostly waiting
	stranger := httptest.NewUnstartedServer(nil)
	stranger.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	stranger.StartTLS()
	defer stranger.Close()
	away := newLink(t, stranger.Listener.Addr().String())
	away.Cut(true)
	for endpoint, waits := range map[string]bool{stranger.URL: false, "https://" + away.l.Addr().String(): true} {
		_, err := etcd.Open(etcd.Config{Endpoints: []string{endpoint}, Username: "a", Password: "of a"})
		if err == nil || errors.Is(err, metadata.ErrUnavailable) != waits || !waits && !strings.Contains(err.Error(), "truststore") {
			t.Errorf("%s: expected ErrUnavailable to be %v, found %v", endpoint, waits, err)
		}
	}
}
