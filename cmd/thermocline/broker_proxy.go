package main

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"thermocline/cmd/config"
	"thermocline/metadata/embedded"
	"thermocline/tiering/object/storeurl"
)

// bypassProxy keeps the embedded etcd's traffic away from a proxy that the environment names for the way out
// of the site, and says what still goes there. etcd has no setting for that, and the HTTP library reads the
// environment once: so this comes before the process's first request.
func bypassProxy(c *config.Config, log *slog.Logger) error {
	if cmp.Or(os.Getenv("HTTP_PROXY"), os.Getenv("http_proxy"), os.Getenv("HTTPS_PROXY"), os.Getenv("https_proxy")) == "" {
		return nil
	}
	direct := []string{cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))}
	configured := configuredMembers(c)
	for _, members := range []map[string]string{configured, embedded.KnownMembers(c.DataDir, configured)} {
		for _, name := range slices.Sorted(maps.Keys(members)) {
			if host, _, err := net.SplitHostPort(members[name]); err == nil && !slices.Contains(direct, host) {
				direct = append(direct, host)
			}
		}
	}
	list := strings.Trim(strings.Join(direct, ","), ",")
	if err := errors.Join(os.Setenv("NO_PROXY", list), os.Setenv("no_proxy", list)); err != nil {
		return err
	}
	say := func(what, scheme, host string) {
		if proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: scheme, Host: host}}); proxy != nil {
			log.Warn("requests to "+what+" go through the proxy that the environment names; if they fail or should not, add the host to no_proxy", "host", host, "proxy", proxy.Host)
		}
	}
	for _, endpoint := range c.EtcdEndpoints {
		if u, err := url.Parse(endpoint); err == nil {
			say("etcd", "https", cmp.Or(u.Host, endpoint)) // gRPC goes by https_proxy alone
		}
	}
	switch store, err := storeurl.Parse(c.Store()); {
	case err != nil: // checkStore tells
	case store.MinIO != nil && store.MinIO.Secure:
		say("the store", "https", store.MinIO.Host)
	case store.MinIO != nil:
		say("the store", "http", store.MinIO.Host)
	case store.S3 != nil && store.S3.Endpoint != "":
		scheme, host, _ := strings.Cut(store.S3.Endpoint, "://")
		say("the store", scheme, strings.TrimSuffix(host, "/"))
	}
	return nil
}
