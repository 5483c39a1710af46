package tables

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata/schema"
	"thermocline/metadata/settings"
)

// inferredTable is a table of plain JSON whose subject is widened by inference.
type inferredTable struct {
	*typedTable
	clock   time.Time
	latest  schema.Schema
	records [][]byte
}

func newInferredTable(t *testing.T) *inferredTable {
	it := &inferredTable{typedTable: newTypedTable(t), clock: time.Unix(1e9, 0)}
	it.now = func() time.Time { return it.clock }
	it.topic.Config[settings.TableValueSubject] = "first"
	return it
}

// add widens the subject for some records, and produces them.
func (it *inferredTable) add(records ...string) {
	for _, r := range records {
		it.log.put(0, it.log.end(0), []byte(r), []byte(r))
		it.records = append(it.records, []byte(r))
	}

	found, err := schema.Infer(it.records, it.latest, nil)
	must(it, err)
	it.latest = schema.Schema{Type: schema.JSON, Text: found.Schema}
	register(it, it.schemas, it.topic.Config[settings.TableValueSubject], it.latest)
}

// cells returns the rows without Kafka's columns, sorted.
func (it *inferredTable) cells() []string {
	it.clock = it.clock.Add(commitEvery)
	return slices.Sorted(slices.Values(it.rows(func(column string) bool { return !strings.HasPrefix(column, "kafka_") && column != "at" })))
}

// writtenAgain returns a new table of the same topic and subject.
func (it *inferredTable) writtenAgain() *inferredTable {
	again := newInferredTable(it.T)
	again.registry = it.schemas.Read
	for i, r := range it.records {
		again.log.put(0, int64(i), nil, r)
	}
	return again
}

// The nanoseconds have each row keep kafka_value, so it is decoded again by each version. A table that is written
// again must then have the same rows.
func TestPlainJSONKeepsItsColumns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ records, want []string }{
		"a fraction": {[]string{`"n":10`, `"n":0.5`}, []string{"n=10 n__2=10", "n__2=0.5"}},
		"a number among strings": {
			[]string{`"s":"ok"`, `"s":404`, `"s":"late"`},
			[]string{`s=ok s__2="ok"`, "s__2=404", `s=late s__2="late"`},
		},
		"three types": {
			[]string{`"n":1`, `"n":0.5`, `"n":9007199254740993`},
			[]string{"n=1 n__2=1 n__3=1", "n__2=0.5 n__3=0.5", "n=9007199254740993 n__3=9007199254740993"},
		},
		"no date":     {[]string{`"d":"1970-01-03"`, `"d":"soon"`}, []string{"d=2 d__2=1970-01-03", "d__2=soon"}},
		"in a struct": {[]string{`"o":{"n":1,"z":7}`, `"o":{"n":0.5}`}, []string{"o.n=1 o.n__2=1 o.z=7", "o.n__2=0.5"}},
		"in a list": {
			[]string{`"l":[{"n":1}]`, `"l":[null,{"n":0.5}]`},
			[]string{"l.list.element.n=1 l.list.element.n__2=1", "l.list.element.n__2=0.5"},
		},
		"in a map": {
			[]string{`"m":{"1":{"n":1}}`, `"m":{"2":{"n":0.5}}`},
			[]string{"m.key_value.key=1 m.key_value.value.n=1 m.key_value.value.n__2=1", "m.key_value.key=2 m.key_value.value.n__2=0.5"},
		},
		"a list": {
			[]string{`"l":[1]`, `"l":[2,0.5]`},
			[]string{"l.list.element=1 l__2.list.element=1", "l__2.list.element=0.5 l__2.list.element=2"},
		},
		"a struct":        {[]string{`"o":{"n":1}`, `"o":"none"`}, []string{`o.n=1 o__2={"n":1}`, `o__2="none"`}},
		"a name twice":    {[]string{`"n":1`, `"n":2,"n":0.5`}, []string{"n=1 n__2=1", "n__2=0.5"}},
		"similar names":   {[]string{`"a.b":1`, `"a_b":2`}, []string{"a_b=1", "a_b__2=2"}},
		"an empty object": {[]string{`"id":1,"o":{}`, `"o":{"n":2}`}, []string{"id=1", "o.n=2"}},
		"an empty list":   {[]string{`"id":1,"l":[]`, `"l":[{"n":2}]`}, []string{"id=1", "l.list.element.n=2"}},
		"a similar name that was null": {
			[]string{`"id":1,"a_b":null`, `"a-b":2`, `"a_b":3`},
			[]string{"id=1", "a_b=2", "a_b__2=3"},
		},
		"such a name in a list": {
			[]string{`"l":[{"z":1,"a_b":null}]`, `"l":[{"a-b":2}]`, `"l":[{"a_b":3}]`},
			[]string{"l.list.element.z=1", "l.list.element.a_b=2", "l.list.element.a_b__2=3"},
		},
		"such a name beside a new type": {
			[]string{`"n":1,"o":{"z":1,"a_b":null}`, `"o":{"a-b":2}`, `"o":{"a_b":3}`, `"n":0.5`},
			[]string{"n=1 n__2=1 o.z=1", "o.a_b=2", "o.a_b__2=3", "n__2=0.5"},
		},
		"a name like a further column's": {
			[]string{`"n":1`, `"n":0.5`, `"n__2":7`},
			[]string{"n=1 n__2=1", "n__2=0.5", "n__2__2=7"},
		},
		"an empty name": {[]string{`"":1`, `"_":2`}, []string{"_=1", "___2=2"}},
		"only nulls":    {[]string{`"id":1,"o":{"p":{"n":null}}`, `"o":{"p":{"n":2}}`}, []string{"id=1", "o.p.n=2"}},
	} {
		it := newInferredTable(t)
		for _, r := range c.records {
			it.add(`{"at":"2026-03-01T10:00:00.123456789Z",` + r + `}`)
			it.cells()
		}

		slices.Sort(c.want)
		if found := it.cells(); !slices.Equal(found, c.want) {
			t.Errorf("%s: expected the rows %q, found %q", name, c.want, found)
		}
		if found := it.writtenAgain().cells(); !slices.Equal(found, c.want) {
			t.Errorf("%s, written again: expected the rows %q, found %q", name, c.want, found)
		}
	}
}

func TestSimilarNamesKeepTheirColumnsWhenWrittenAgain(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 128)
	families := [][]string{
		{"a_b", "a-b", "A_b", "a.b", "a_b__2", "A_b__2", "a_b__3", "a-b__2", "a_b__2__2"},
		{"", "_", "$", "___2", "_pos", "_pos__2", "_POS"},
		{long, long + "y", long + "__2"},
	}

	for seed := range uint64(30) {
		rng, names := rand.New(rand.NewPCG(seed, 1)), families[seed%3]
		it := newInferredTable(t)
		for version := range 4 {
			var fields []string
			for _, at := range rng.Perm(len(names))[:1+rng.IntN(2)] {
				n := fmt.Sprint(10*(version+1) + at)
				values := []string{n, n, n + ".5", "null", `{"v":` + n + "}"}
				fields = append(fields, fmt.Sprintf("%q:%s", names[at], values[rng.IntN(len(values))]))
			}

			it.add(fmt.Sprintf(`{"at":"2026-03-01T10:00:00.123456789Z",%[1]s,"o":{"z":"",%[1]s}}`, strings.Join(fields, ",")))
			if rng.IntN(4) > 0 { // A table may also pass a version over.
				it.cells()
			}
		}

		if want, found := it.cells(), it.writtenAgain().cells(); !slices.Equal(found, want) {
			t.Errorf("seed %d, the records %s: expected the rows %q, found %q", seed, it.records, want, found)
		}
	}
}

func TestFormerColumnsAreFilledUnderAnotherSubject(t *testing.T) {
	t.Parallel()
	it := newInferredTable(t)
	it.add(`1`)
	it.cells()

	it.topic.Config[settings.TableValueSubject] = "second"
	it.add(`0.5`, `2`)
	if found, want := it.cells(), []string{"value=1", "value=2 value__2=2", "value__2=0.5"}; !slices.Equal(found, want) {
		t.Errorf("expected the rows %q, found %q", want, found)
	}
}

func TestATableOfAnOlderRevisionFillsOneColumn(t *testing.T) {
	t.Parallel()
	it := newInferredTable(t)
	it.hasOlderBroker = func() bool { return true }
	it.add(`{"n":1}`)
	it.cells()

	it.hasOlderBroker = nil
	it.add(`{"n":0.5}`, `{"n":2}`)
	if found, want := it.cells(), []string{"n=1", "n__2=0.5", "n__2=2"}; !slices.Equal(found, want) {
		t.Errorf("expected the rows %q, found %q", want, found)
	}
}

func TestAnEmptyObjectIsNotLost(t *testing.T) {
	t.Parallel()
	it := newInferredTable(t)
	it.add(`{"id":1,"o":{}}`, `{"id":2,"o":null}`)

	if found, want := it.unfitValues(), []string{`{"id":1,"o":{}}`}; !slices.Equal(found, want) {
		t.Errorf("expected the rows to keep %q, found %q", want, found)
	}
}

func TestAnEmptyListIsNotLost(t *testing.T) {
	t.Parallel()
	it := newInferredTable(t)
	it.add(`{"id":1,"l":[]}`, `{"id":2,"l":null}`)

	if found, want := it.unfitValues(), []string{`{"id":1,"l":[]}`}; !slices.Equal(found, want) {
		t.Errorf("expected the rows to keep %q, found %q", want, found)
	}
}

func TestUnfitRowsAreTakenFromAllOfAFile(t *testing.T) {
	t.Parallel()
	it := newInferredTable(t)
	it.add(`{"a":1}`)
	for i := range int64(300) {
		value := `{"b":1}`
		if i < 100 {
			value = "no JSON"
		}
		it.log.put(0, 1+i, nil, []byte(value))
	}

	if found := it.unfitValues(); len(found) != 10 || !slices.Contains(found, `{"b":1}`) {
		t.Errorf("expected ten values with the common one among them, found %q", found)
	}
}

func TestAnUpsertTableFillsFormerColumns(t *testing.T) {
	t.Parallel()
	it := newInferredTable(t)
	it.topic.Config[settings.TableMode] = settings.ModeUpsert
	it.add(`{"n":1}`)
	it.cells()

	it.add(`{"n":0.5}`, `{"n":2}`)
	if found, want := it.cells(), []string{"n=1", "n=2 n__2=2", "n__2=0.5"}; !slices.Equal(found, want) {
		t.Errorf("expected the rows %q, found %q", want, found)
	}
}
