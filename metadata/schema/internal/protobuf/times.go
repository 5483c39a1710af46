package protobuf

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"thermocline/metadata/schema/internal/source"
)

const (
	timestampMessage = "google.protobuf.Timestamp"
	dateMessage      = "google.type.Date"
)

// holdsTimes reports whether a message is a date or a time, or has one at any depth.
func holdsTimes(m protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if m == nil || seen[m.FullName()] {
		return false
	}
	if m.FullName() == timestampMessage || m.FullName() == dateMessage {
		return true
	}

	seen[m.FullName()] = true
	for i := range m.Fields().Len() {
		if holdsTimes(m.Fields().Get(i).Message(), seen) {
			return true
		}
	}

	return false
}

// timeRewriter puts the dates and times of a record's JSON into the only notation that Protobuf's JSON has.
// It leaves everything that does not fit the message as it is, for the library to report.
type timeRewriter struct {
	read    source.ReadTime
	changed bool
}

func rewriteTimes(of protoreflect.MessageDescriptor, text []byte, read source.ReadTime) ([]byte, error) {
	v, err := source.DecodeJSON(text)
	if err != nil {
		return nil, err
	}

	r := &timeRewriter{read: read}
	v, err = r.message(of, v)
	if err != nil || !r.changed {
		return text, err
	}

	return source.AppendJSON(nil, v), source.CheckUnicode(text)
}

func (r *timeRewriter) message(of protoreflect.MessageDescriptor, v any) (any, error) {
	if of.FullName() == timestampMessage || of.FullName() == dateMessage {
		return r.time(v, of.FullName() == dateMessage)
	}

	object, _ := v.(map[string]any)
	for name, member := range object {
		f := fieldNamed(of, name)
		if f == nil || f.Message() == nil {
			continue
		}

		rewritten, err := r.field(f, member)
		if err != nil {
			return nil, source.In(name, err)
		}
		object[name] = rewritten
	}

	return v, nil
}

func (r *timeRewriter) field(f protoreflect.FieldDescriptor, v any) (_ any, err error) {
	switch {
	case f.IsList():
		items, _ := v.([]any)
		for i, item := range items {
			if items[i], err = r.message(f.Message(), item); err != nil {
				return nil, source.In(fmt.Sprintf("[%d]", i), err)
			}
		}
	case !f.IsMap():
		return r.message(f.Message(), v)
	case f.MapValue().Message() != nil:
		entries, _ := v.(map[string]any)
		for key, entry := range entries {
			if entries[key], err = r.message(f.MapValue().Message(), entry); err != nil {
				return nil, source.In(key, err)
			}
		}
	}

	return v, nil
}

func (r *timeRewriter) time(v any, isDate bool) (any, error) {
	written := source.TimeValue{Local: isDate}
	switch v := v.(type) {
	case string:
		written.Text = v
	case json.Number:
		written.Text, written.Number = string(v), true
	default:
		return v, nil
	}

	t, err := r.read(written)
	if errors.Is(err, source.ErrAsWritten) {
		return v, nil
	}
	if err != nil {
		return nil, err
	}

	if !isDate {
		text := t.UTC().Format(time.RFC3339Nano)
		r.changed = r.changed || text != written.Text
		return text, nil
	}

	year, month, day := t.Date()
	if !t.Equal(time.Date(year, month, day, 0, 0, 0, 0, t.Location())) {
		return nil, fmt.Errorf("expected a date such as 2026-03-04, found %.60q, whose time of day would be lost", written.Text)
	}
	r.changed = true

	return map[string]any{"year": year, "month": int(month), "day": day}, nil
}
