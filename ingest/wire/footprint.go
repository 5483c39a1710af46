package wire

// footprint is what a request's body will become when it is decoded. A byte of it can become a
// structure of a hundred, and a tagged field of two bytes a map of several hundred.
type footprint struct {
	// values is the bytes of arrays, optional structures and tagged fields.
	values int64
	// text and blobs are the bytes of strings and of byte arrays.
	text, blobs int64
	// entries counts the elements of all arrays.
	entries int64
}

// measure walks over a body without allocating anything.
func (l *layout) measure(body []byte, flexible bool) (footprint, error) {
	m := measurer{shape: shape{b: body, flexible: flexible}}
	m.walk(l)
	if m.bad {
		return footprint{}, errShape
	}
	return m.footprint, nil
}

// charge is the memory that decoding and handling the request may take beside its body.
func (f footprint) charge(a *API) int64 {
	copied := f.text
	if !a.Records { // Records stay in the frame.
		copied += f.blobs
	}

	const rounding = 8 // The allocator adds up to an eighth.
	return f.values + f.values/rounding + copied*(decodeFactor-1) + f.entries*int64(a.EntryBytes)
}

type measurer struct {
	shape
	footprint
}

func (m *measurer) walk(l *layout) {
	switch l.kind {
	case fixedValue:
		m.skip(l.size)

	case stringValue:
		n := m.length(2)
		m.skip(n)
		m.text += int64(n)
		m.values += stringBytes

	case bytesValue:
		n := m.length(4)
		m.skip(n)
		m.blobs += int64(n)

	case arrayValue:
		m.walkArray(&l.parts[0])

	case optionalValue:
		const null = 0xff
		present := len(m.b) > 0 && m.b[0] != null
		m.skip(1)
		if present {
			m.values += int64(l.parts[0].size)
			m.walk(&l.parts[0])
		}

	case structValue:
		for i := range l.parts {
			m.walk(&l.parts[i])
		}
		m.walkTags()
	}
}

func (m *measurer) walkArray(element *layout) {
	n := m.length(4)
	if n > len(m.b) {
		m.bad = true
		return
	}

	m.entries += int64(n)
	m.values += int64(n) * int64(element.size)
	for i := 0; i < n && !m.bad; i++ {
		m.walk(element)
	}
}

func (m *measurer) walkTags() {
	before := len(m.b)
	m.tags()
	if size := before - len(m.b); size > 1 {
		m.values += tagsBytes + int64(size)*tagFactor
	}
}
