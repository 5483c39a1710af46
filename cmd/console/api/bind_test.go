package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestABodyMustBeUTF8(t *testing.T) {
	bindHeader := func(key string) (newMessage, error) {
		body := strings.NewReader(`{"headers": [{"key": "` + key + `"}]}`)
		c := &call{w: httptest.NewRecorder(), r: httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", body)}

		var in newMessage
		err := bind(c, &in)
		return in, err
	}

	if in, err := bindHeader("Gr\xf6\xdfe"); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("expected Latin-1 to be refused, found %v and the headers %q", err, in.Headers)
	}
	if in, err := bindHeader("Größe"); err != nil || in.Headers[0].Key != "Größe" {
		t.Errorf("expected UTF-8 to be taken, found %v and the headers %q", err, in.Headers)
	}
}
