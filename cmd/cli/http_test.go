package cli

import "testing"

func TestAHostAloneMeansItsHTTPPort(t *testing.T) {
	for addr, want := range map[string]string{
		"b1": "https://b1:9644", "b1:80/": "https://b1:80", "::1": "https://[::1]:9644", "[::1]": "https://[::1]:9644", "http://proxy/": "http://proxy",
	} {
		if got := BaseURL(addr, true); got != want {
			t.Errorf("%s: expected %s, found %s", addr, want, got)
		}
	}
}
