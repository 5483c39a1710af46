package certs

import (
	"encoding/asn1"
	"encoding/pem"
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

func TestMalformedEncryptedKeysAreRefused(t *testing.T) {
	type algorithm struct {
		ID         asn1.ObjectIdentifier
		Parameters any
	}
	type derivation struct {
		Salt       []byte
		Iterations int
	}
	pkcs := func(arcs ...int) asn1.ObjectIdentifier { return append([]int{1, 2, 840, 113549, 1}, arcs...) }
	aes256 := asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 42}
	for _, d := range []derivation{{nil, 1}, {make([]byte, 65), 0}, {make([]byte, 8), -1}} {
		schemes := []algorithm{{pkcs(5, 3), d}, {pkcs(5, 10), d}, {pkcs(12, 1, 3), d}, {pkcs(12, 1, 4), d}}
		for _, iv := range []int{0, 16} {
			schemes = append(schemes, algorithm{pkcs(5, 13), []algorithm{{pkcs(5, 12), d}, {aes256, make([]byte, iv)}}})
		}
		for _, scheme := range schemes {
			for _, size := range []int{0, 7, 16} {
				der, err := asn1.Marshal(struct {
					Scheme    algorithm
					Encrypted []byte
				}{scheme, make([]byte, size)})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := decrypted(string(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: der})), "sesame"); err == nil {
					t.Errorf("%v with %d bytes: expected an error, found none", scheme, size)
				}
			}
		}
	}
}
