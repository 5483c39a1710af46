package api

import "testing"

func TestIntegersAreTimesSince1970(t *testing.T) {
	for position, millis := range map[string]int64{
		"-5":              0,
		"0":               0,
		"1000":            1_000_000,
		"20010215":        20_010_215_000,
		"982195200":       982_195_200_000,
		"982195200000":    982_195_200_000,
		"982195200000000": 982_195_200_000,
		"200102150800":    200_102_150_800,
		"20010215080000":  20_010_215_080_000,
	} {
		at, err := timeOf(position)
		if err != nil || at.UnixMilli() != millis {
			t.Errorf("%s: expected %d ms, found %d, %v", position, millis, at.UnixMilli(), err)
		}
	}
}
