package history

import (
	"errors"
	"testing"
)

func TestWrongPollsAreFound(t *testing.T) {
	a, b, c := Entry{}, Entry{Offset: 1, ID: ID{Seq: 1}}, Entry{Offset: 2, ID: ID{Seq: 2}}
	for name, tc := range map[string]struct {
		shown []Entry
		want  error
	}{
		"the log":         {[]Entry{a, b, c}, nil},
		"skipped":         {[]Entry{a, c}, ErrPolled},
		"gone back":       {[]Entry{a, b, a}, ErrPolled},
		"lost afterwards": {[]Entry{a, b, c, {Offset: 3}}, ErrPolled},
		"overwritten":     {[]Entry{a, {Offset: 1, ID: ID{Producer: 9}}}, ErrPolled},
		"another time":    {[]Entry{{UnixMilli: 1}}, ErrPolled},
	} {
		if err := CheckPolls(map[int32][]Entry{0: tc.shown}, map[int32][]Entry{0: {a, b, c}}); !errors.Is(err, tc.want) {
			t.Errorf("%s: expected %v, found %v", name, tc.want, err)
		}
	}
}

func TestWrongEndsAreFound(t *testing.T) {
	told, acked := End{Offset: 5, Call: 10, Return: 20}, Op{Outcome: Acked, Offset: 6, Return: 40}
	for name, tc := range map[string]struct {
		end  End
		want error
	}{
		"asked meanwhile":          {End{Offset: 4, Call: 15, Return: 50}, nil},
		"another partition":        {End{Partition: 1, Call: 50, Return: 60}, nil},
		"below an end":             {End{Offset: 4, Call: 25, Return: 30}, ErrEndBack},
		"below an acknowledgement": {End{Offset: 6, Call: 50, Return: 60}, ErrEndBack},
		"just behind it":           {End{Offset: 7, Call: 50, Return: 60}, nil},
		"beyond the log":           {End{Offset: 8, Call: 50, Return: 60}, ErrEndBack},
	} {
		if err := CheckEnds([]End{tc.end, told}, []Op{acked}, map[int32][]Entry{0: make([]Entry, 7)}); !errors.Is(err, tc.want) {
			t.Errorf("%s: expected %v, found %v", name, tc.want, err)
		}
	}
}
