package s3

import (
	"testing"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
)

// A dialer gives the first of two addresses half of its time.
func TestASilentAddressOfSTSLeavesTimeForTheNext(t *testing.T) {
	webIdentity(t, giveKeys)
	cfg, err := loadConfig(t.Context(), keysClient(remote.Transport(object.Options{})))
	if err != nil {
		t.Fatal(err)
	}

	client := cfg.HTTPClient.(*awshttp.BuildableClient)
	if first := client.GetDialer().Timeout / 2; first == 0 || first >= client.GetTimeout() {
		t.Errorf("expected the first address to get less than the request's %v, found %v", client.GetTimeout(), first)
	}
}
