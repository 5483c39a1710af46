package settings

import "testing"

func TestWhichTopicsCanBeTrimmed(t *testing.T) {
	for _, tc := range []struct {
		policy, mirrorOf string
		want             bool
	}{
		{"delete", "", true},
		{"compact, delete", "", true},
		{"compact", "", false},
		{"", "", false},
		{"compact", "source", true},
	} {
		if got := Trimmable(tc.policy, tc.mirrorOf); got != tc.want {
			t.Errorf("%+v: found %v", tc, got)
		}
	}
}
