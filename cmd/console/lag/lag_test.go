package lag

import (
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"
)

var (
	start = time.Unix(1_800_000_000, 0)
	key   = Key{"g", "t"}
)

func TestADayIsKeptWithItsPeaks(t *testing.T) {
	h, now := History{}, start
	for ; now.Sub(start) < 30*time.Hour; now = now.Add(Step) {
		records := int64(1)
		if now.Sub(start) == 10*time.Hour+70*time.Second {
			records = 4711
		}
		h.Add(now, map[Key]int64{key: records})
	}
	points := h[key]
	if age := now.Sub(time.Unix(int64(points[0].At), 0)); len(points) > 470 || age < keptFor-coarse || age > keptFor+Step {
		t.Errorf("expected a day in some 462 points, found %v in %d", age, len(points))
	}
	if !slices.ContainsFunc(points, func(p Point) bool { return p.Records == 4711 }) {
		t.Error("a peak of ten seconds was thinned out")
	}
	file, err := h.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Decode(file); err != nil || !reflect.DeepEqual(again, h) {
		t.Errorf("the file holds another history: %v", err)
	}
	if _, err := Decode(file[:len(file)/2]); err == nil {
		t.Error("half a file was read")
	}
	if h.Add(now.Add(keptFor), nil); len(h) != 0 {
		t.Error("a group that ended a day ago is remembered")
	}
}

func TestEndedSeriesGiveWay(t *testing.T) {
	h, many := History{}, map[Key]int64{}
	for i := range 2 * MaxSeries {
		many[Key{strconv.Itoa(i), "t"}] = 1
	}
	if h.Add(start, many); len(h) != MaxSeries {
		t.Errorf("expected %d series, found %d", MaxSeries, len(h))
	}
	if h.Add(start.Add(time.Hour), map[Key]int64{key: 1}); h[key] == nil {
		t.Error("groups that are gone keep a new one out")
	}
}

func TestTimeRisesWhateverClocksDo(t *testing.T) {
	a, b, at := History{}, History{}, seconds(start)
	a.Add(start.Add(time.Minute), map[Key]int64{key: 9})
	a.Add(start, map[Key]int64{key: 1})
	b.Add(start.Add(time.Second), map[Key]int64{key: 2})
	b.Add(start.Add(Step), map[Key]int64{key: 3})
	if got, want := Merge(a[key], b[key], start), []Point{{at, 2}, {at + 10, 3}}; !slices.Equal(got, want) {
		t.Errorf("expected %v, found %v", want, got)
	}
}
