package settings

import (
	"errors"
	"math"
	"net/netip"
	"strconv"
	"strings"
)

// IntOn is a number without a unit as it is set for a listener, in whatever layer; else Int.
func (v *Values) IntOn(listener, name string) int64 {
	if own := v.Chain(ForListener(listener, name)); len(own) > 0 {
		return number(own[0].Value)
	}
	return v.Int(name)
}

// ConnectionsFrom is how many connections there may be from an address. A limit of 0 keeps out
// all that are not named in the overrides; where none is, it is no limit.
func (v *Values) ConnectionsFrom(host string) int {
	overrides, _ := parseOverrides(v.String("max.connections.per.ip.overrides")) // checked when it was set
	if most, ok := overrides[host]; ok {
		return most
	}
	if most := v.Int("max.connections.per.ip"); most > 0 || len(overrides) > 0 {
		return int(most)
	}
	return math.MaxInt32
}

func parseOverrides(text string) (map[string]int, error) {
	out := map[string]int{}
	for _, m := range Members(text) {
		colon := strings.LastIndexByte(m, ':')
		addr, badAddr := netip.ParseAddr(strings.Trim(m[:max(colon, 0)], "[] "))
		most, badNumber := strconv.ParseUint(strings.TrimSpace(m[colon+1:]), 10, 31)
		if badAddr != nil || badNumber != nil {
			return nil, errors.New("write IP addresses with their limits, as in 10.0.0.7:200,10.0.0.8:0")
		}
		out[addr.Unmap().String()] = int(most)
	}
	return out, nil
}

func checkOverrides(text string) error {
	_, err := parseOverrides(text)
	return err
}
