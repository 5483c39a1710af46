package certs

import (
	"os"
	"strings"
	"testing"
)

// The files are of OpenSSL: one key under each scheme, and its certificate, whose serial number is -5.
func TestKeysAndCertificatesThatJavaTakes(t *testing.T) {
	const certificate = "testdata/negative-serial.pem"
	for _, scheme := range []string{"PBE-MD5-DES", "PBE-SHA1-DES", "PBE-SHA1-3DES", "PBE-SHA1-2DES"} {
		key, err := os.ReadFile("testdata/" + scheme + ".key")
		if err != nil {
			t.Fatal(err)
		}
		s := Source{Key: string(key), Chain: certificate, Authorities: certificate, Password: "sesame-in-a-passphrase-of-more-than-one-block"}
		if _, err := s.load(); err != nil {
			t.Errorf("%s: %v", scheme, err)
		}
		s.Password = "guessed"
		if _, err := s.load(); err == nil || !strings.Contains(err.Error(), "ssl.key.password does not open") {
			t.Errorf("%s with another password: %v", scheme, err)
		}
	}
}
