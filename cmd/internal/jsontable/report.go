package jsontable

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"thermocline/cmd/console/survey"
	"thermocline/metadata/schema"
	"thermocline/metadata/schema/columns"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
)

// Inference is a JSON Schema for a topic's values, and what a table makes of them with it.
type Inference struct {
	Topic   string `json:"topic"`
	Subject string `json:"subject"`
	// Schema is its text.
	Schema string `json:"schema"`
	// Widens is the number of the version that it is based on; absent for a new schema.
	Widens int32 `json:"widens_version,omitempty"`
	// Changes tells that applying it registers a version or changes a setting.
	Changes bool `json:"changes"`
	// Debezium tells that most records are Debezium's envelopes, and TableMode is the table's mode once it is applied.
	Debezium  bool   `json:"debezium"`
	TableMode string `json:"table_mode"`

	Sample Sampled `json:"sample"`
	Fit    Fit     `json:"fit"`
	// Added are the fields that the widened version lacks, or has with another type.
	Added   survey.List[Misfit]      `json:"added_fields"`
	Mixed   survey.List[MixedField]  `json:"mixed_fields"`
	Remarks survey.List[FieldRemark] `json:"remarks"`
	Retyped survey.List[Retyped]     `json:"retyped_columns"`

	Warnings survey.List[string] `json:"warnings"`
	// Obstacle says why it cannot be applied. Rights are checked only when it is.
	Obstacle string `json:"obstacle,omitempty"`

	// Applied tells that the table decodes by it, which is then this Version of the subject.
	Applied bool  `json:"applied"`
	Version int32 `json:"version,omitempty"`
	ID      int32 `json:"id,omitempty"`
}

// Sampled says what a schema was inferred from.
type Sampled struct {
	// Records counts the values that name no schema. FromTable of them are rows that the table's schema has not fitted.
	Records   int `json:"records"`
	FromTable int `json:"from_table"`
	// Partitions counts those that were read, and Complete tells that all their records were.
	Partitions int  `json:"partitions"`
	Complete   bool `json:"complete"`
	// Tombstones, and records that name or carry their schema, are not among the Records.
	Tombstones int `json:"tombstones"`
	WithSchema int `json:"with_schema"`
}

// Fit counts the sampled records. All but the whole ones keep their bytes in kafka_value.
type Fit struct {
	// Whole ones are all in their columns, and Partial ones have more than those hold.
	Whole   int `json:"whole"`
	Partial int `json:"partial"`
	// Failed ones are JSON of another type. They get a kafka_error, as those do that are NotJSON.
	Failed  int `json:"failed"`
	NotJSON int `json:"not_json"`
	// FirstError is that of the first failed one.
	FirstError string `json:"first_error,omitempty"`
}

// Misfit is a field that records have and a schema lacks, or has with another type.
type Misfit struct {
	// Field is a path such as lines[].price or scores.*. It is value for the whole value.
	Field string `json:"field"`
	// Expected is the schema's type; absent if that lacks the field.
	Expected string `json:"expected,omitempty"`
	Found    string `json:"found"`
	// Values counts those that were seen of the field.
	Values int `json:"values"`
}

// MixedField has several types. Its column is their JSON text, but among objects at the top the others are not decoded.
type MixedField struct {
	Field string `json:"field"`
	// Types begin with the most common one.
	Types survey.List[TypeCount] `json:"types"`
}

// TypeCount says how many values have a type.
type TypeCount struct {
	Type   string `json:"type"`
	Values int    `json:"values"`
}

// FieldRemark says why a field has another column than people may expect.
type FieldRemark struct {
	Field string `json:"field"`
	// Remark is a sentence without its subject, which is the field.
	Remark string `json:"remark"`
}

// Retyped is a field whose new type its column cannot take.
type Retyped struct {
	Field string `json:"field"`
	From  string `json:"from"`
	To    string `json:"to"`
	// Effect says what happens in the table.
	Effect string `json:"effect"`
}

func (p *Plan) report() {
	r, found := &p.Report, p.found

	var indented bytes.Buffer
	_ = json.Indent(&indented, []byte(found.Schema), "", "  ") // It has been parsed.
	r.Schema = indented.String()

	r.Fit = Fit(found.Fit)
	r.Debezium, r.TableMode = found.Envelopes, p.mode()
	r.Changes = !p.isRegistered() || len(p.settings()) > 0
	if p.base != nil {
		r.Widens = p.base.Number
		r.Added = Misfits(found)
	}

	for _, m := range found.Mixed {
		field := MixedField{Field: fieldName(m.Field)}
		for _, t := range m.Types {
			field.Types = append(field.Types, TypeCount(t))
		}
		r.Mixed = append(r.Mixed, field)
	}
	for _, remark := range found.Remarks {
		r.Remarks = append(r.Remarks, FieldRemark{Field: fieldName(remark.Field), Remark: remark.Text})
	}
	for _, f := range p.Row().Fields {
		if why := p.whyTaken(f.Name); why != "" {
			r.Remarks = append(r.Remarks, FieldRemark{Field: f.Name, Remark: "gets a column that ends with __2, since " + why})
		}
	}
	for _, c := range found.Retyped {
		p.reportRetyped(c.Field, c.From, c.To, c.Rival)
	}

	if r.Sample.WithSchema > 0 && p.o.Subject != "" {
		p.warn("%d sampled records name or carry their schema. The table decodes only those of this subject, and the others get a kafka_error", r.Sample.WithSchema)
	}
}

// whyTaken says why a field at the top cannot have a column of its own name. It is empty if nothing speaks against that.
func (p *Plan) whyTaken(field string) string {
	switch {
	case p.hasText && strings.EqualFold(field, "value"):
		return "the column value has the older records' text"
	case iceberg.IsOwnName(field):
		return "a table keeps that name for itself"
	}
	return ""
}

func (p *Plan) reportRetyped(field, from, to, rival string) {
	effect := "Its column keeps the values that it has, and gets all newer ones that fit it. A further column, whose name ends with __2 or the next number, " +
		"gets every newer value. Query coalesce(name, name__2, ...) over all its columns, each cast to text if one is."
	if strings.HasSuffix(from, string(columns.Struct)) {
		effect = "Its column keeps the values that it has, and gets of newer ones the parts that fit it. A further column, whose name ends with __2 or the next number, " +
			"gets every newer value whole, as JSON text. Query coalesce(name__2, name), with name cast to JSON."
	}
	if p.olderColumns {
		effect = "Newer values go into a further column whose name ends with __2 or the next number. Query both."
	}

	isColumn := slices.ContainsFunc(p.Row().Fields, func(f columns.Field) bool { return f.Name == field })
	if why := p.whyTaken(field); why != "" && isColumn {
		effect += " But this field's columns begin with name__2 and name__3, since " + why + "."
	}
	if rival != "" {
		effect += fmt.Sprintf(" But name or name__2 may have the values of the field %q, whose columns are named alike. "+
			"`thermocline table describe` lists them, and the further one is that which this change adds.", rival)
	}

	if p.table.Mode == settings.ModeDebezium && p.found.Envelopes {
		if !strings.HasPrefix(field, "after.") {
			return
		}
		effect = "The table takes that for a change of the source. `thermocline table describe` will say which rows lack the value, and what to do."
	}
	p.Report.Retyped = append(p.Report.Retyped, Retyped{Field: field, From: from, To: to, Effect: effect})
}

// Misfits returns what a schema has been widened for.
func Misfits(found *schema.Inference) (all survey.List[Misfit]) {
	for _, m := range found.Misfits {
		m.Field = fieldName(m.Field)
		all = append(all, Misfit(m))
	}
	return all
}

// fieldName calls the whole value as its column is called.
func fieldName(path string) string {
	if path == "" || strings.HasPrefix(path, "[]") {
		return "value" + path
	}
	return path
}

// Command is the one that gives a topic's table the fields that it lacks.
func Command(topic string) string { return fmt.Sprintf("thermocline schema infer %s --apply", topic) }
