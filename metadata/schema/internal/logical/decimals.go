package logical

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"thermocline/metadata/schema/columns"
)

const (
	// maxDigits and maxBytes bound the work on one decimal. PostgreSQL's longest has 147,455 digits.
	maxDigits = 150_000
	maxBytes  = 64 << 10
	// maxZeros bounds the zeros that a scale adds to the digits. Beyond it the text has an exponent.
	maxZeros = 100
	// columnBytes is the size of a value of columns.Decimal.
	columnBytes = 16
)

var (
	one = big.NewInt(1)
	// modulus turns a negative number into its two's complement of columnBytes.
	modulus = new(big.Int).Lsh(one, 8*columnBytes)
)

func powerOfTen(exponent int64) *big.Int {
	return new(big.Int).Exp(big.NewInt(10), big.NewInt(exponent), nil)
}

// DecimalColumn converts the values of one field.
type DecimalColumn struct {
	// Type is a decimal if Iceberg can hold the field's precision and scale, and otherwise a string.
	Type columns.Type
	// scale is null if the schema names none.
	scale columns.Value
	// limit is the least unscaled number with too many digits, or nil for a string.
	limit *big.Int
}

// DecimalOf returns the column for the parameters of Connect's Decimal.
func DecimalOf(parameters map[string]string) *DecimalColumn {
	d := &DecimalColumn{Type: columns.Type{Kind: columns.String}}
	scale, err := strconv.Atoi(parameters[Scale])
	if err != nil {
		return d
	}
	d.scale = columns.OfInt(int64(scale))

	precision, err := strconv.Atoi(parameters[Precision])
	if err != nil || precision < 1 || precision > columns.MaxPrecision || scale < 0 || scale > precision {
		return d
	}

	d.Type = columns.Type{Kind: columns.Decimal, Precision: precision, Scale: scale}
	d.limit = powerOfTen(int64(precision))
	return d
}

// FromBytes converts an unscaled number in big-endian two's complement.
func (d *DecimalColumn) FromBytes(r *Reading, unscaled columns.Value) columns.Value {
	return d.fromParts(r, unscaled, d.scale)
}

var variableScale = DecimalOf(nil)

func variableScaleDecimal(r *Reading, v columns.Value) columns.Value {
	return variableScale.fromParts(r, v.Items[1], v.Items[0])
}

func (d *DecimalColumn) fromParts(r *Reading, unscaled, scale columns.Value) columns.Value {
	b := unscaled.Bytes
	if !unscaled.Set || !scale.Set || len(b) > maxBytes || !within(scale.Int, math.MaxInt32) {
		return r.lost()
	}

	const signBit = 0x80
	r.unscaled.SetBytes(b)
	if len(b) > 0 && b[0] >= signBit {
		r.spare.Lsh(one, uint(8*len(b)))
		r.unscaled.Sub(&r.unscaled, &r.spare)
	}
	return d.value(r, scale.Int)
}

// FromNumber converts a valid JSON number.
func (d *DecimalColumn) FromNumber(r *Reading, number string) columns.Value {
	if len(number) > maxDigits {
		return r.lost()
	}

	var scale int64
	if at := strings.IndexAny(number, "eE"); at >= 0 {
		exponent, err := strconv.ParseInt(number[at+1:], 10, 32)
		if err != nil {
			return r.lost()
		}
		scale = -exponent
		number = number[:at]
	}

	whole, fraction, _ := strings.Cut(number, ".")
	scale += int64(len(fraction))

	// Most numbers fit 64 bits, and need no allocation then.
	if small, err := strconv.ParseInt(whole+fraction, 10, 64); err == nil {
		r.unscaled.SetInt64(small)
	} else {
		r.unscaled.SetString(whole+fraction, 10)
	}
	return d.value(r, scale)
}

// value converts r.unscaled, which has the given scale.
func (d *DecimalColumn) value(r *Reading, scale int64) columns.Value {
	if d.limit == nil {
		return r.decimalText(scale)
	}

	n := &r.unscaled
	exact := r.shift(d.scale.Int - scale)
	if !exact || n.CmpAbs(d.limit) >= 0 {
		return r.lost()
	}

	if n.Sign() < 0 {
		n.Add(n, modulus)
	}
	return columns.OfBytes(n.FillBytes(r.Arena.Bytes(columnBytes)))
}

// shift multiplies r.unscaled by a power of ten, and tells whether the result is exact.
func (r *Reading) shift(places int64) bool {
	n := &r.unscaled
	switch {
	case places == 0:
		return true
	case !within(places, maxZeros):
		return false
	case places > 0:
		n.Mul(n, powerOfTen(places))
		return true
	}

	n.QuoRem(n, powerOfTen(-places), &r.spare)
	return r.spare.Sign() == 0
}

// decimalText writes r.unscaled with as many places as its scale has.
func (r *Reading) decimalText(scale int64) columns.Value {
	n := &r.unscaled
	text := r.text[:0]
	if n.Sign() < 0 {
		text = append(text, '-')
		n.Neg(n)
	}

	if n.IsUint64() { // This way needs no allocation.
		r.digits = strconv.AppendUint(r.digits[:0], n.Uint64(), 10)
	} else {
		r.digits = n.Append(r.digits[:0], 10)
	}

	whole := int64(len(r.digits)) - scale // how many digits precede the point
	switch {
	case scale <= 0 && n.Sign() == 0:
		text = append(text, '0')
	case scale < -maxZeros || whole < -maxZeros:
		text = append(text, r.digits...)
		text = append(text, 'e')
		text = strconv.AppendInt(text, -scale, 10)
	case scale <= 0:
		text = append(text, r.digits...)
		text = append(text, zeros[:-scale]...)
	case whole <= 0:
		text = append(text, "0."...)
		text = append(text, zeros[:-whole]...)
		text = append(text, r.digits...)
	default:
		text = append(text, r.digits[:whole]...)
		text = append(text, '.')
		text = append(text, r.digits[whole:]...)
	}
	return r.keep(text)
}

var zeros = strings.Repeat("0", maxZeros)
