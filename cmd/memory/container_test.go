package memory

import (
	"log/slog"
	"strings"
	"testing"

	"thermocline/cmd/config"
)

func TestASmallContainerIsNamed(t *testing.T) {
	for allowed, warns := range map[int64]bool{512 << 20: true, 2 << 30: false} {
		var said strings.Builder
		warnOf(allowed, slog.New(slog.NewTextHandler(&said, nil)), []config.Config{config.Defaults()})
		if strings.Contains(said.String(), "tail.cache.bytes") != warns {
			t.Errorf("%d MiB: expected a warning: %v, found %q", allowed>>20, warns, said.String())
		}
	}
}
