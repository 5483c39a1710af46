package cli

import (
	"net"
	"strings"
)

// httpPort is that of the default http.listener.
const httpPort = "9644"

// BaseURL is the URL, without a slash at its end, of what --http names: a host, host:port or URL.
func BaseURL(addr string, secure bool) string {
	if addr = strings.TrimSuffix(addr, "/"); strings.Contains(addr, "://") {
		return addr
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(addr, "[]"), httpPort)
	}
	if secure {
		return "https://" + addr
	}
	return "http://" + addr
}
