package login

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"github.com/xdg-go/scram"
)

// scramLogin is one exchange of RFC 5802. The library's errors quote what the client has
// sent, and are not passed on.
type scramLogin struct {
	variant
	conversation *scram.ServerConversation
	stored       credential

	nonce                    string // the server's part
	clientFirst, serverFirst string
}

func newScramLogin(v variant, p *passwords) *scramLogin {
	s := &scramLogin{variant: v, nonce: rand.Text()}
	server, _ := v.hash.NewServer(func(user string) (credential, error) { // which never fails
		s.stored = p.credential(v, user, p.rows.DynamicConfig(userRows, user).Config)
		return s.stored, nil
	})
	s.conversation = server.WithNonceGenerator(func() string { return s.nonce }).NewConversation()
	return s
}

func (s *scramLogin) step(_ context.Context, message string) (turn, error) {
	c := s.conversation
	reply, err := c.Step(message)
	t := turn{reply: reply, passed: c.Valid(), user: c.Username(), actAs: c.AuthzID()}
	if s.serverFirst == "" {
		if err != nil {
			return t, errMalformed
		}
		s.clientFirst, s.serverFirst = message, reply
		return t, nil
	}
	if !t.passed {
		if t.reply, t.passed = s.doubledNonce(message); !t.passed {
			return t, errCredentials
		}
	}
	return t, nil
}

// doubledNonce checks the final message of librdkafka before 2.6.1, which distributions still
// ship, and which has the client's nonce twice. The library rightly refuses that. Exactly
// this form is taken: it has the server's nonce, and the proof covers all of it.
func (s *scramLogin) doubledNonce(final string) (reply string, ok bool) {
	bare, plainHeader := strings.CutPrefix(s.clientFirst, "n,,")
	_, theirs, _ := strings.Cut(bare, ",r=")
	withoutProof := "c=biws,r=" + theirs + theirs + s.nonce
	text, doubled := strings.CutPrefix(final, withoutProof+",p=")
	proof, err := base64.StdEncoding.DecodeString(text)
	if !plainHeader || !doubled || err != nil || len(proof) != s.hash().Size() {
		return "", false
	}
	signed := bare + "," + s.serverFirst + "," + withoutProof
	clientKey := s.mac(s.stored.StoredKey, signed)
	subtle.XORBytes(clientKey, clientKey, proof)
	if !hmac.Equal(s.sum(clientKey), s.stored.StoredKey) {
		return "", false
	}
	return "v=" + base64.StdEncoding.EncodeToString(s.mac(s.stored.ServerKey, signed)), true
}
