package certs

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"hash"
	"slices"
	"unicode/utf16"
)

// olderKey is an encrypted PKCS #8 key whose scheme has a salt and a count as its parameters: PBES1 of
// RFC 8018, or one of PKCS #12. Java and OpenSSL 1.0 write these, and the library reads PBES2 alone.
type olderKey struct {
	Scheme struct {
		ID         asn1.ObjectIdentifier
		Parameters struct {
			Salt       []byte
			Iterations int
		}
	}
	Encrypted []byte
}

// iterationsMax is some seconds of work, and far more than any tool asks for.
const iterationsMax = 10_000_000

var errOtherScheme = errors.New("the key is not encrypted with PBES1 or PKCS #12 and DES")

// parseOlderKey decrypts such a key.
func parseOlderKey(der []byte, password string) (any, error) {
	var k olderKey
	if _, err := asn1.Unmarshal(der, &k); err != nil || k.Scheme.Parameters.Iterations > iterationsMax {
		return nil, errOtherScheme
	}

	// What PKCS #12 derives bytes for, and the lengths of Triple DES's keys.
	const forKey, forIV = 1, 2
	const twoKeys, threeKeys = 16, 24

	var key, iv []byte
	switch k.Scheme.ID.String() {
	case "1.2.840.113549.1.5.3": // PBE-MD5-DES
		key, iv = k.pbkdf1(md5.New(), password)
	case "1.2.840.113549.1.5.10": // PBE-SHA1-DES
		key, iv = k.pbkdf1(sha1.New(), password)
	case "1.2.840.113549.1.12.1.3": // PBE-SHA1-3DES
		key, iv = k.pkcs12(forKey, password, threeKeys), k.pkcs12(forIV, password, des.BlockSize)
	case "1.2.840.113549.1.12.1.4": // PBE-SHA1-2DES
		key, iv = k.pkcs12(forKey, password, twoKeys), k.pkcs12(forIV, password, des.BlockSize)
	default:
		return nil, errOtherScheme
	}

	// Triple DES with one key three times is DES, and with two keys it repeats the first.
	block, err := des.NewTripleDESCipher(bytes.Repeat(key, 3)[:threeKeys])
	if err != nil || len(k.Encrypted)%des.BlockSize != 0 {
		return nil, errors.Join(errors.New("the key is truncated"), err)
	}

	plain := make([]byte, len(k.Encrypted))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, k.Encrypted)
	return x509.ParsePKCS8PrivateKey(plain) // which ends before the padding
}

// iterated hashes data, and then the hash, as often as the key says.
func (k *olderKey) iterated(h hash.Hash, data []byte) []byte {
	for range max(k.Scheme.Parameters.Iterations, 1) {
		h.Reset()
		h.Write(data)
		data = h.Sum(nil)
	}
	return data
}

func (k *olderKey) pbkdf1(h hash.Hash, password string) (key, iv []byte) {
	derived := k.iterated(h, append([]byte(password), k.Scheme.Parameters.Salt...))
	return derived[:des.BlockSize], derived[des.BlockSize : 2*des.BlockSize]
}

// pkcs12 derives n bytes for a purpose, as appendix B.2 of RFC 7292 says.
func (k *olderKey) pkcs12(purpose byte, password string, n int) (derived []byte) {
	const size = sha1.BlockSize
	filled := func(b []byte) []byte { return bytes.Repeat(b, size)[:(len(b)+size-1)/size*size] }

	var wide []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		wide = append(wide, byte(unit>>8), byte(unit))
	}
	input := slices.Concat(filled(k.Scheme.Parameters.Salt), filled(wide))

	for len(derived) < n {
		part := k.iterated(sha1.New(), slices.Concat(filled([]byte{purpose}), input))
		derived = append(derived, part...)

		step := filled(part)
		for block := range slices.Chunk(input, size) { // each is a number, to which step and 1 are added
			for i, carry := size-1, 1; i >= 0; i-- {
				carry += int(block[i]) + int(step[i])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return derived[:n]
}
