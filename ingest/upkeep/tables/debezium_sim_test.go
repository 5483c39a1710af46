package tables

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/settings"
)

// story changes a database at random, while its table reads the partitions at different speeds.
type story struct {
	*database
	rand *rand.Rand
	// otherNames, unless nil, take the place of the usual ones.
	otherNames []string
	// tags has a number for each column that the source has now. Each of its values begins with that.
	tags    map[string]int
	lastTag int
	// altered tells that a column was added, dropped or renamed, or the table truncated, since the table was last equal.
	altered bool
	// former are all columns that it has had.
	former []dbColumn
	steps  []string
	// said has the differences of each check, with each column's position among the names.
	said []string

	// avoidsAvro is for names that it does not allow.
	avoidsAvro bool
	// unchecked tells that rows of version 0.3.0 have outlived their records, and no snapshot has replaced them.
	unchecked bool
}

const tagUnit = 1_000_000

func TestATableEqualsItsSourceOrSaysWhyNot(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4 * *seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			newStory(t, seed).run()
		})
	}
}

// awkwardNames has groups of names that a table must change, or that compete for one column's name.
var awkwardNames = [][]string{
	{"x y", "x_y", "X_Y", "x-y", "net amount", "x_y__2"},
	{"note", "Note", "NOTE", "note__2", "b", "note__dropped"},
	{"_deleted", "_pos", "kafka_offset", "kafka_operation", "kafka_row_key", "_deleted__2"},
	{"kafka_error", "Kafka_Error", "kafka error", "value", "kafka_key_fields", "Value"},
}

// The same story is told twice, so that a name can neither hide a difference nor cause one.
func TestAwkwardNamesChangeNothingButNames(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			plain, awkward := newStory(t, seed), newStory(t, seed)
			awkward.otherNames = slices.Clone(awkwardNames[seed%uint64(len(awkwardNames))])
			rand.New(rand.NewPCG(seed, 1)).Shuffle(len(awkward.otherNames), reflect.Swapper(awkward.otherNames))

			for _, s := range []*story{plain, awkward} {
				s.hasAwkwardNames = true
				s.avoidsAvro = slices.ContainsFunc(awkward.otherNames, func(name string) bool { return name != plainName(name) })
				s.run()
			}
			if want, found := strings.Join(plain.said, "\n"), strings.Join(awkward.said, "\n"); found != want {
				t.Errorf("with the names %q, expected the differences\n%s\nfound\n%s", awkward.otherNames, want, found)
			}
		})
	}
}

// A subject learns of a column only afterwards. Meanwhile one name may have belonged to several, with other types.
func TestOneNameComesAndGoesWithoutSchemas(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2 * *seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newStory(t, seed)
			s.addAndDropOneName(func() { s.write(1 + s.rand.IntN(4)) })
		})

		t.Run(fmt.Sprint(seed, " with deletions"), func(t *testing.T) {
			s := newStory(t, seed)
			s.addAs("b", "int32")
			s.addAndDropOneName(s.writeOrOnlyDelete)
		})
	}
}

// addAndDropOneName calls change after each of those steps.
func (s *story) addAndDropOneName(change func()) {
	s.converter = withoutSchemas
	for range s.rand.IntN(3) {
		s.addPartition()
	}
	s.widenSubject()
	s.write(5)

	for range 3 {
		for range 1 + s.rand.IntN(5) {
			s.addOrDrop("a")
			change()
		}

		// An unfit row shows nothing if it is deleted before it can be decoded. This one stays.
		s.set(0, jsonObject{})
		s.catchUp()
		s.widenSubject()
		s.checkTags(s.catchUp())

		s.showType("a")
		s.check()
	}
}

func (s *story) writeOrOnlyDelete() {
	ids := slices.Sorted(maps.Keys(s.data))
	if len(ids) == 0 || s.rand.IntN(2) == 0 {
		s.write(1 + s.rand.IntN(4))
		return
	}

	s.say("only a deletion")
	s.remove(ids[s.rand.IntN(len(ids))])
}

func newStory(t *testing.T, seed uint64) *story {
	s := &story{database: newDatabase(t, 1), rand: rand.New(rand.NewPCG(seed, 0)), tags: map[string]int{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(strings.Join(s.steps, "\n"))
		}
	})
	return s
}

// names are those that its columns can have. The last is given only by renaming.
func (s *story) names() []string {
	if s.otherNames != nil {
		return s.otherNames
	}
	return []string{"a", "b", "c", "d", "e", "z"}
}

func (s *story) addOrDrop(name string) {
	if s.at(name) < 0 {
		s.add(name)
		return
	}

	s.say("drop %s", name)
	s.dropColumn(name)
	s.altered = true
}

// showType writes a value. A name that has had several types gets no type from nulls alone.
func (s *story) showType(name string) {
	if s.at(name) < 0 {
		return
	}

	var value any
	for value == nil {
		value = s.value(s.columns[s.at(name)])
	}
	s.set(0, jsonObject{name: value})
}

func (s *story) say(format string, args ...any) {
	s.steps = append(s.steps, fmt.Sprintf(format, args...))
}

func (s *story) run() {
	s.maxNewKeys = []int{20, maxNewKeys}[s.rand.IntN(2)]
	if s.rand.IntN(2) == 0 {
		s.spread()
	}
	for range s.rand.IntN(3) {
		s.addPartition()
	}
	if s.rand.IntN(3) == 0 {
		s.say(withoutSchemas)
		s.converter = withoutSchemas
	}
	for _, name := range s.names()[:3] {
		s.add(name)
	}
	s.widenSubject()
	s.write(20)
	s.altered = false

	// Some tables begin under version 0.3.0.
	if s.converter != withoutSchemas && (s.rand.IntN(3) == 0 || s.hasAwkwardNames && s.rand.IntN(2) == 0) {
		s.beginAsOlder()
	}

	for range 4 {
		s.chapter()
		s.check()
	}
}

func (s *story) beginAsOlder() {
	s.say("0.3.0")
	asOlder(s.database)
	s.chapter()

	if s.hasAwkwardNames {
		s.chapter()
		if s.unchecked = s.rand.IntN(2) == 0; s.unchecked {
			s.say("the topic's records expire")
			s.topic.Config[settings.TableRetention] = "-1"
			s.expireTopic()
		}
	}

	s.upgrade()
	s.check()
}

// widenSubject does what `schema infer` would, if the records need one.
func (s *story) widenSubject() {
	if s.converter == withoutSchemas {
		s.registerColumns(s.former...)
	}
}

func (s *story) chapter() {
	for range 1 + s.rand.IntN(4) {
		if p := s.rand.IntN(2 * len(s.log.batches)); p < len(s.log.batches) {
			s.say("partition %d falls behind", p)
			s.slow[p] = true
		}

		s.alter()
		s.write(1 + s.rand.IntN(12))

		if s.rand.IntN(2) == 0 {
			s.say("the table works")
			s.progress = progress{}
			settle(s, s.writer, s.topic, &s.progress)
			*s.clock = s.clock.Add(time.Second)
		}
	}
}

func (s *story) add(name string) {
	kind := []string{"int32", "string", "ints"}[s.rand.IntN(3)]
	if s.converter == withoutSchemas && kind == "ints" { // An array in the place of a number stays JSON text.
		kind = "string"
	}
	s.addAs(name, kind)
}

func (s *story) addAs(name, kind string) {
	s.say("add %s %s", name, kind)
	s.former = append(s.former, dbColumn{name, kind})

	s.lastTag++
	s.tags[name] = s.lastTag
	s.addColumn(name, kind, s.value(dbColumn{name, kind}))
	s.altered = true
}

func (s *story) value(c dbColumn) any {
	number := s.tags[c.name]*tagUnit + s.rand.IntN(tagUnit)
	repeats := []int{1, 1, 100}[s.rand.IntN(3)]

	switch {
	case s.rand.IntN(5) == 0:
		return nil
	case c.kind == "string":
		return strings.Repeat(fmt.Sprint(number, " "), repeats)
	case c.kind == "ints":
		return slices.Repeat([]int{number}, repeats)
	}
	return number
}

// alter makes one change that the next record shows.
func (s *story) alter() {
	last := len(s.names()) - 1
	name := s.names()[s.rand.IntN(last)]
	exists := s.at(name) >= 0

	// Names meet only if columns change often.
	choice := s.rand.IntN(10)
	if s.hasAwkwardNames && choice > 2 && choice < 6 {
		choice += 3
	}

	switch {
	case choice == 0:
		s.say("the key changes its width")
		s.columns[0].kind = map[string]string{"int32": "int64", "int64": "int32"}[s.columns[0].kind]
	case choice == 1 && len(s.log.batches) < 6:
		s.say("a partition is added")
		s.addPartition()
	case choice == 2 && s.converter != withoutSchemas && !s.avoidsAvro:
		s.converter = map[string]string{withSchemas: asAvro, asAvro: withSchemas}[s.converter]
		s.say("%s", s.converter)
	case choice == 3 && s.rand.IntN(3) == 0:
		s.say("truncate")
		s.truncate()
		s.altered = true
	case choice < 6:
	case !exists:
		s.add(name)
	case choice == 6 && s.at(s.names()[last]) < 0:
		s.say("rename %s", name)
		s.rename(name, s.names()[last])
	case choice == 7 && s.columns[s.at(name)].kind == "int32":
		s.say("widen %s", name)
		s.columns[s.at(name)].kind = "int64"
	default:
		s.addOrDrop(name)
	}
}

func (s *story) rename(name, to string) {
	s.renameColumn(name, to)
	s.former = append(s.former, s.columns[s.at(to)])
	s.tags[to], s.altered = s.tags[name], true
}

// write begins with an insert or an update, so that a row has the present columns.
func (s *story) write(changes int) {
	for i := range changes {
		id := s.rand.IntN(25)
		if i > 0 && s.rand.IntN(4) == 0 {
			s.remove(id)
			continue
		}
		if to := s.rand.IntN(25); s.data[id] != nil && s.data[to] == nil && s.rand.IntN(2) == 0 {
			s.move(id, to)
			continue
		}

		values := jsonObject{}
		for _, c := range s.columns[1:] {
			if s.data[id] == nil || s.rand.IntN(2) == 0 {
				values[c.name] = s.value(c)
			}
		}
		s.set(id, values)
	}
}

func (s *story) check() {
	s.say("check")
	s.catchUp()
	s.widenSubject()

	v := s.catchUp()
	said, wrong := v.Differences(s.topic), s.compare(v)
	if wrong != "" && len(said) == 0 {
		s.Fatalf("the table names no difference: %s", wrong)
	}

	// Where keys have only moved, nothing but a large value may be in doubt.
	for _, d := range said {
		if !s.altered && !s.unchecked && d.Kind != "placeholder" && d.Kind != "change-overtaken" {
			s.Fatalf("nothing was altered, and the table says %+v", d)
		}
	}
	if _, rows, _ := v.Totals(); !strings.Contains(kindsOf(said), "truncated") && !s.unchecked && rows != int64(len(s.data)) {
		s.Fatalf("expected %d rows, found %d", len(s.data), rows)
	}
	if !s.unchecked {
		s.checkTags(v)
	}
	s.checkNames(v)
	s.remember(said)

	if len(said) == 0 || s.rand.IntN(2) == 0 {
		s.say("the advice is followed")
		s.followAdvice()
		s.altered, s.unchecked = false, false
	}
}

// checkTags fails if a column of the source has a value of another.
func (s *story) checkTags(v *Version) {
	for _, row := range s.selectAll(v) {
		for _, name := range slices.Sorted(maps.Keys(row)) {
			var number int
			if _, err := fmt.Sscan(strings.Trim(row[name], "[]"), &number); err == nil && s.at(name) > 0 && number >= tagUnit && number/tagUnit != s.tags[name] {
				s.Fatalf("expected values of %d in %s, found %.100s", s.tags[name], name, row[name])
			}
		}
	}
}

// checkNames fails unless a query finds each column of the source by its name, or by that with a number if the name was taken.
// A former column may not have that name. If a field of that name has filled it, it is marked as dropped, unless version 0.3.0 began the table.
func (s *story) checkNames(v *Version) {
	for _, c := range v.Schema().TypedColumns() {
		field, isPresent := fieldOf(v, c.ID)
		if isPresent && !regexp.MustCompile(`^`+plainName(field)+`(__\d+)?$`).MatchString(c.Name) {
			s.Fatalf("the values of %s are in the column %s", field, c.Name)
		}

		for _, present := range v.source.Columns {
			hasName := strings.EqualFold(c.Name, plainName(present.Name))
			wasFilled := v.HasTaken(c.ID, columns.Field{Name: present.Name}) && !strings.Contains(c.Name, "__dropped")
			if !isPresent && (hasName || wasFilled && !v.source.KeepsNames) {
				s.Fatalf("the former column %s passes as %s", c.Name, present.Name)
			}
		}
	}
}

func plainName(field string) string { return strings.NewReplacer(" ", "_", "-", "_").Replace(field) }

// remember counts a new type as a name that is used again. Which of the two a table says depends on the former columns that it still has.
func (s *story) remember(said []Difference) {
	for i, d := range said {
		said[i].Kind = strings.Replace(d.Kind, "retyped", "reused", 1)

		if at := slices.Index(s.names(), d.Column); at >= 0 {
			said[i].Column = fmt.Sprint(at)
		}
	}
	s.said = append(s.said, fmt.Sprint(slices.Compact(strings.Fields(kindsOf(said)))))
}
