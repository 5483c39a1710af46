package gate

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"thermocline/ingest/login"
	"thermocline/ingest/wire"
)

const (
	// sessionLasts is a long working day. Sessions also end with the process.
	sessionLasts = 12 * time.Hour
	// maxSessions bounds them all, and maxOwnSessions one principal's, so that nobody
	// pushes the others out.
	maxSessions    = 4096
	maxOwnSessions = 16
	// maxAttempts bounds the credentials from one address that are being checked: a
	// failure takes time, and holds one of the port's connections meanwhile.
	maxAttempts = 16
	// attemptWait is how long a further one waits for its turn: the registry's clients log in with each request.
	attemptWait = 2 * time.Second
)

// Credentials are a user's name and password, or a token.
type Credentials struct {
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	// Token is one that SASL OAUTHBEARER would take.
	Token string `json:"token,omitempty"`
}

func credentialsOf(r *http.Request) (Credentials, bool) {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return Credentials{Token: token}, true
	}
	user, password, ok := r.BasicAuth()
	return Credentials{User: user, Password: password}, ok
}

// session is what a login has proved.
type session struct {
	principal string
	ends      time.Time
	user      string // empty for a token
	stamp     int64  // of his password
}

func (g *Gate) verify(r *http.Request, rules *Rules, given Credentials) (session, error) {
	from := remote(r)
	turn, cancel := context.WithTimeout(r.Context(), attemptWait)
	defer cancel()
	release, err := g.trying.take(turn, from.String(), maxAttempts)
	if err != nil {
		return session{}, Refuse(http.StatusTooManyRequests, "too many logins at once from %v: try again", from)
	}
	defer release()
	s := session{ends: time.Now().Add(sessionLasts)}
	var who wire.Principal
	if given.Token != "" {
		var expires time.Time
		if who, expires, err = rules.Logins.Token(r.Context(), from.String(), given.Token); expires.Before(s.ends) {
			s.ends = expires
		}
	} else {
		s.user, s.stamp = given.User, rules.Logins.Stamp(given.User) // first: a change meanwhile ends the session
		who, err = rules.Logins.Password(r.Context(), from.String(), given.User, given.Password)
	}
	if errors.Is(err, login.ErrKeysUnavailable) {
		return session{}, Refuse(http.StatusUnauthorized, "%v", login.ErrKeysUnavailable)
	}
	if err != nil {
		return session{}, Refuse(http.StatusUnauthorized, "the name, password or token is wrong")
	}
	s.principal = who.Name
	return s, nil
}

// LogIn begins a session, whose cookie no script can read. It ends after 12 hours, with
// its token, and when the user is deleted or gets another password. Errors are Refusals.
func (g *Gate) LogIn(w http.ResponseWriter, r *http.Request, given Credentials) error {
	rules := g.rules()
	if err := g.screen(r, rules, Look); err != nil {
		return err
	}
	s, err := g.verify(r, rules, given)
	if err != nil {
		return err
	}
	secret := rand.Text()
	if !g.sessions.begin(secret, s) {
		return Refuse(http.StatusServiceUnavailable, "%d sessions are open here: use another broker's console", maxSessions)
	}
	setCookie(w, r, secret, 0)
	return nil
}

// LogOut ends the request's session.
func (g *Gate) LogOut(w http.ResponseWriter, r *http.Request) {
	g.sessions.mu.Lock()
	defer g.sessions.mu.Unlock()
	delete(g.sessions.open, keyOf(r))
	setCookie(w, r, "", -1)
}

// cookieName has the port in it, since browsers share cookies among those of a host.
func cookieName(r *http.Request) string { return "thermocline" + (&url.URL{Host: r.Host}).Port() }

func setCookie(w http.ResponseWriter, r *http.Request, value string, maxAge int) {
	secure := r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https"
	http.SetCookie(w, &http.Cookie{Name: cookieName(r), Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, Secure: secure, SameSite: http.SameSiteStrictMode})
}

// sessionKey is the hash of a cookie, which itself is kept nowhere.
type sessionKey = [sha256.Size]byte

func keyOf(r *http.Request) (key sessionKey) {
	if c, err := r.Cookie(cookieName(r)); err == nil {
		key = sha256.Sum256([]byte(c.Value))
	}
	return key
}

type sessions struct {
	mu   sync.Mutex
	open map[sessionKey]session
}

func (all *sessions) begin(secret string, s session) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.open == nil {
		all.open = map[sessionKey]session{}
	}
	maps.DeleteFunc(all.open, func(_ sessionKey, old session) bool { return time.Now().After(old.ends) })
	own, oldest := 0, sessionKey{}
	for key, other := range all.open {
		if other.principal != s.principal {
			continue
		}
		if own++; own == 1 || other.ends.Before(all.open[oldest].ends) {
			oldest = key
		}
	}
	if own >= maxOwnSessions {
		delete(all.open, oldest)
	}
	if len(all.open) >= maxSessions {
		return false
	}
	all.open[sha256.Sum256([]byte(secret))] = s
	return true
}

func (all *sessions) find(r *http.Request, logins Logins) (session, bool) {
	all.mu.Lock()
	s, ok := all.open[keyOf(r)]
	all.mu.Unlock()
	if !ok || time.Now().After(s.ends) || s.user != "" && logins.Stamp(s.user) != s.stamp {
		return session{}, false
	}
	return s, true
}
