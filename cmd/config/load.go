package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"thermocline/cmd/times"
	"thermocline/metadata/settings"
)

// Setting is one that can be written in a broker's file.
type Setting struct {
	Key, Default, Doc string
	row               *settings.Setting
	field             int // of Config, -1: in Others
}

// Settings lists every setting: those with a field in the fields' order, then the
// others.
var Settings = sync.OnceValue(func() []Setting {
	rows := map[string]*settings.Setting{}
	for _, table := range []settings.Table{settings.Own, settings.OfBrokers} {
		for i := range table {
			if table[i].Update != settings.Derived {
				rows[table[i].Name] = &table[i]
			}
		}
	}
	var out []Setting
	fields := reflect.TypeFor[Config]()
	for i := range fields.NumField() {
		if name := fields.Field(i).Tag.Get("setting"); name != "" {
			out = append(out, newSetting(rows[name], i))
			delete(rows, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		out = append(out, newSetting(rows[name], -1))
	}
	return out
})

func newSetting(row *settings.Setting, field int) Setting {
	s := Setting{Key: row.Name, Default: cmp.Or(row.Here, row.Default), Doc: row.Documentation(), row: row, field: field}
	if row.Null || row.Name == "node.id" { // which has to be given
		s.Default = ""
	}
	if field >= 0 && s.Default != "" {
		s.Default = asWritten(reflect.TypeFor[Config]().Field(field).Type, s.Key, s.Default)
	}
	return s
}

// asWritten gives a default the form that a field's value is shown in.
func asWritten(t reflect.Type, key, value string) string {
	f := reflect.New(t).Elem()
	if err := setField(f, key, value); err != nil {
		panic(fmt.Sprintf("config: default of %s: %v", key, err)) // a programmer's error, met by every test
	}
	return format(f)
}

// lookup finds a setting, also under the name of a listener. There it has no default: what is
// written counts, against whatever holds for the other listeners.
func lookup(key string) (Setting, bool) {
	if listener, setting, ok := settings.SplitListener(key); ok {
		row, ok := settings.OfBrokers.Lookup(setting)
		return Setting{Key: settings.ForListener(listener, setting), Doc: "For listener " + listener + ".", row: row, field: -1}, ok && row.PerListener
	}
	i := slices.IndexFunc(Settings(), func(s Setting) bool { return s.Key == key })
	if i < 0 {
		return Setting{}, false
	}
	return Settings()[i], true
}

// Secret tells a setting whose value is never shown.
func (s *Setting) Secret() bool { return s.row.Type == settings.Password }

// holdsSecret tells whether a value is a secret itself, and not the path of one.
func (s *Setting) holdsSecret(value string) bool {
	if !s.Secret() {
		return redactURL(value) != value
	}
	if strings.HasSuffix(s.Key, "password") {
		return value != ""
	}
	return strings.Contains(value, "PRIVATE KEY")
}

// settings lists every setting, and those that are set for single listeners.
func (c *Config) settings() []Setting {
	all := slices.Clone(Settings())
	for _, key := range c.ofListeners() {
		s, _ := lookup(key)
		all = append(all, s)
	}
	return all
}

// EnvName is the environment variable that overrides a setting.
func EnvName(key string) string {
	return "THERMOCLINE_" + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(key))
}

// Defaults returns a Config with every default set.
func Defaults() Config {
	var c Config
	for _, s := range Settings() {
		if s.Default == "" {
			continue
		}
		if err := c.Set(s.Key, s.Default); err != nil {
			panic(fmt.Sprintf("config: default of %s: %v", s.Key, err)) // likewise
		}
	}
	c.NodeID = -1
	return c
}

// Load reads path (none if empty), then the environment, then overrides, each
// winning over the one before, and validates the result. All problems are
// reported together; of a file that cannot be read, only that.
func Load(path string, getenv func(string) (string, bool), overrides map[string]string) (Config, error) {
	c := Defaults()
	r := reading{c: &c, unread: map[string]bool{}, given: map[string]bool{}}
	if err := r.setFile(path); err != nil {
		return c, err
	}
	for _, s := range Settings() {
		if v, ok := getenv(EnvName(s.Key)); ok {
			r.set("environment "+EnvName(s.Key), s.Key, v)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(overrides)) {
		r.set("--"+k, k, overrides[k])
	}
	r.certsDir()
	r.firstAdmin()
	r.listenerEnv(getenv, overrides)
	for _, err := range c.Validate() {
		if !r.follows(err) {
			r.problems = append(r.problems, err)
		}
	}
	return c, errors.Join(r.problems...)
}

// CheckFile fails for a file with which no broker starts, whatever its environment and flags add.
func CheckFile(path string) error {
	c := Defaults()
	r := reading{c: &c, unread: map[string]bool{}, given: map[string]bool{}}

	if err := r.setFile(path); err != nil {
		return err
	}
	return errors.Join(r.problems...)
}

// reading gathers what is wrong with the settings that are read.
type reading struct {
	c        *Config
	problems []error
	// unread names the settings whose value could not be taken.
	unread map[string]bool
	// given names those that have one from anywhere.
	given map[string]bool
}

// setFile takes the settings of a file in, unless path is empty. It fails if the file cannot be read.
func (r *reading) setFile(path string) error {
	if path == "" {
		return nil
	}

	flat, err := readFile(path)
	if err != nil {
		return err
	}
	for _, k := range slices.Sorted(maps.Keys(flat)) {
		r.set(path, k, flat[k])
	}
	return nil
}

// set gives a setting the value that stands in a place.
func (r *reading) set(place, key, value string) {
	r.given[key] = value != ""
	value, err := withHome(key, value)
	if err == nil {
		err = r.c.Set(key, value)
	}
	if err != nil {
		r.problems = append(r.problems, fmt.Errorf("%s: %w", place, err))
		r.unread[key], r.unread[nearest(key)] = true, true
	}
}

// follows tells whether a rule is broken only by the default that stands where
// a value could not be taken: it says the same mistake twice.
func (r *reading) follows(rule error) bool {
	for word := range strings.FieldsSeq(rule.Error()) {
		if word = strings.TrimRight(word, ":,;"); word != "" && r.unread[word] {
			return true
		}
	}
	return false
}

// Set gives one setting a value as written in a file or on the command line.
func (c *Config) Set(key, value string) error {
	value = strings.TrimSpace(value)
	s, ok := lookup(key)
	switch {
	case ok && s.field < 0:
		return c.setOther(&s, value)
	case ok:
		if err := setField(reflect.ValueOf(c).Elem().Field(s.field), key, value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
	if strings.HasSuffix(key, "sasl.jaas.config") {
		return fmt.Errorf("%s is not a setting: users are made by first.admin.password.file and thermocline user add, for PLAIN too", key)
	}
	if near := nearest(key); near != "" {
		return fmt.Errorf("%s is not a setting; did you mean %s?", key, near)
	}
	return fmt.Errorf("%s is not a setting; `thermocline config show` lists them all", key)
}

// setOther gives a setting without a field a value; sizes and times may have units.
func (c *Config) setOther(s *Setting, value string) error {
	others := maps.Clone(c.Others) // copies of a Config share nothing that changes
	if others == nil {
		others = map[string]string{}
	}
	delete(others, s.Key)
	if value != s.Default {
		if d, err := times.ParseSpan(value); err == nil && s.row.Plain(d.String()) != d.String() {
			value = d.String() // a length of time, perhaps in days
		}
		value = s.row.Plain(value)
		if err := s.row.Check(value); err != nil {
			return err
		}
		others[s.Key] = value
	}
	c.Others = others
	return nil
}

// Get returns a setting's value as it would be written.
func (c *Config) Get(key string) string {
	s, ok := lookup(key)
	if !ok {
		return ""
	}
	if s.field >= 0 {
		return format(reflect.ValueOf(c).Elem().Field(s.field))
	}
	if v, ok := c.Others[key]; ok {
		return v
	}
	return s.Default
}

// Values are the settings as the file says, before anything is set at run time:
// numbers in their unit, and with what follows from them.
func (c *Config) Values() map[string]string {
	file := map[string]string{"broker.id": c.Get("node.id"), "log.dirs": c.DataDir}
	for _, s := range c.settings() {
		v := redactURL(s.row.Plain(c.Get(s.Key))) // clients see these values
		switch {
		case s.Secret():
			continue
		case s.Key == "default.replication.factor" && c.ReplicationFactor == 0:
			v = strconv.Itoa(c.ShardReplicas)
		}
		if v != "" {
			file[s.Key] = v
		}
	}
	return file
}

func setField(f reflect.Value, key, v string) error {
	switch f.Addr().Interface().(type) {
	case *string:
		f.SetString(v)
	case *[]string:
		var list []string
		for p := range strings.SplitSeq(v, ",") {
			if p = strings.TrimSpace(p); p != "" {
				list = append(list, p)
			}
		}
		f.Set(reflect.ValueOf(list))
	case *bool:
		b, err := strconv.ParseBool(v)
		if err != nil {
			return fmt.Errorf("write true or false, not %q", v)
		}
		f.SetBool(b)
	case *int, *int32:
		n, err := strconv.ParseInt(v, 10, 32)
		if err != nil {
			return fmt.Errorf("write a whole number, not %q", v)
		}
		f.SetInt(n)
	case *Bytes:
		n, err := settings.ParseBytes(v)
		if err != nil {
			return err
		}
		f.SetInt(int64(n))
	case *time.Duration:
		d, err := parseDuration(key, v)
		if err != nil {
			return err
		}
		f.SetInt(int64(d))
	default:
		return fmt.Errorf("no rule to read a %s", f.Type())
	}
	return nil
}

// parseDuration takes Go's notation, or a bare number in the unit that the
// key's last word names, as Kafka writes it (tiering.segment.ms: 30000).
func parseDuration(key, v string) (time.Duration, error) {
	if n, err := strconv.ParseInt(v, 10, 64); err == nil && strings.HasSuffix(key, ".ms") {
		return time.Duration(min(n, times.MaxSpan.Milliseconds())) * time.Millisecond, nil
	}
	d, err := time.ParseDuration(v)
	if err != nil {
		d, err = times.ParseSpan(v)
	}
	if err != nil || d < 0 {
		return 0, fmt.Errorf("write a duration such as 30s, 500ms or 7d, or milliseconds as a number, not %q", v)
	}
	return d, nil
}

func format(f reflect.Value) string {
	switch v := f.Interface().(type) {
	case []string:
		return strings.Join(v, ",")
	default:
		return fmt.Sprint(v)
	}
}

// nearest returns the setting closest in spelling, if any is close.
func nearest(key string) string {
	best, bestDistance := "", 4
	for _, s := range Settings() {
		if d := distance(key, s.Key); d < bestDistance {
			best, bestDistance = s.Key, d
		}
	}
	return best
}

// distance is Levenshtein's.
func distance(a, b string) int {
	prev := make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}
	for i := range len(a) {
		cur := make([]int, len(b)+1)
		cur[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			cur[j+1] = min(prev[j+1]+1, cur[j]+1, prev[j]+cost)
		}
		prev = cur
	}
	return prev[len(b)]
}
