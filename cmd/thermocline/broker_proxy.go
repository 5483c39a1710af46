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

	list := directHosts(c)
	if err := errors.Join(os.Setenv("NO_PROXY", list), os.Setenv("no_proxy", list)); err != nil {
		return err
	}

	warnOfProxied(c, log)
	return nil
}

// directHosts is the environment's no_proxy with the hosts of the embedded etcd's members added.
func directHosts(c *config.Config) string {
	direct := []string{cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))}

	configured := configuredMembers(c)
	known := embedded.KnownMembers(c.DataDir, configured)
	for _, members := range []map[string]string{configured, known} {
		for _, name := range slices.Sorted(maps.Keys(members)) {
			host, _, err := net.SplitHostPort(members[name])
			if err == nil && !slices.Contains(direct, host) {
				direct = append(direct, host)
			}
		}
	}

	return strings.Trim(strings.Join(direct, ","), ",")
}

// warnOfProxied names the hosts of the operator's etcd and of the store that are reached through a proxy.
func warnOfProxied(c *config.Config, log *slog.Logger) {
	say := func(what, scheme, host string) {
		proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: scheme, Host: host}})
		if proxy != nil {
			log.Warn("requests to "+what+" go through the proxy that the environment names; if they fail or should not, add the host to no_proxy",
				"host", host, "proxy", proxy.Host)
		}
	}

	for _, endpoint := range c.EtcdEndpoints {
		if u, err := url.Parse(endpoint); err == nil {
			say("etcd", "https", cmp.Or(u.Host, endpoint)) // gRPC goes by https_proxy alone
		}
	}

	store, err := storeurl.Parse(c.Store())
	switch {
	case err != nil: // checkStore reports it
	case store.MinIO != nil && store.MinIO.Secure:
		say("the store", "https", store.MinIO.Host)
	case store.MinIO != nil:
		say("the store", "http", store.MinIO.Host)
	case store.S3 != nil && store.S3.Endpoint != "":
		scheme, host, _ := strings.Cut(store.S3.Endpoint, "://")
		say("the store", scheme, strings.TrimSuffix(host, "/"))
	}
}
