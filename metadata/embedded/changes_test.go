package embedded

import (
	"fmt"
	"strings"
	"testing"

	"thermocline/localstack/ports"
)

func TestABrokerThatListensElsewhereDoesNotJoin(t *testing.T) {
	port, err := ports.Take(2)
	if err != nil {
		t.Fatal(err)
	}
	c := Config{ClientAddr: "127.0.0.1:0", PeerAddr: fmt.Sprint("127.0.0.1:", port)}
	if err := c.checkPorts(t.Context(), c.PeerAddr); err != nil {
		t.Error(err)
	}
	if err := c.checkPorts(t.Context(), fmt.Sprint("127.0.0.1:", port+1)); err == nil || !strings.Contains(err.Error(), "would not reach") {
		t.Errorf("expected an error that names the setting, found %v", err)
	}
}
