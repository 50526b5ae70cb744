package mcp

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/problem"
)

// decode checks a call's arguments and stores them in the struct v. It returns a
// note for each value that it clamped. The SDK's typed tools would reject "10" for
// 10, and their errors have no reason, field or remedy.
func decode(raw json.RawMessage, params []param, v reflect.Value) (notes []string, err error) {
	if !validUnicode(raw) {
		return nil, problem.Invalid("", "write binary files with a command, such as base64 -d", "the arguments are not valid Unicode")
	}
	var given map[string]json.RawMessage
	if len(raw) > 0 && json.Unmarshal(raw, &given) != nil {
		return nil, problem.Invalid("", "send an object with the tool's parameters", "the arguments are not a JSON object")
	}
	if given, err = arguments(given, params); err != nil {
		return nil, err
	}
	if f, ok := v.Type().FieldByName(optionsField); ok && f.Tag.Get("json") == "-" {
		v.FieldByIndex(f.Index).Set(reflect.New(f.Type.Elem()))
	}
	for _, p := range params {
		if given[p.name] != nil {
			err = p.set(v.FieldByIndex(p.Index), given[p.name])
		} else if p.required {
			err = problem.Invalid(p.name, "add it: "+p.Tag.Get("jsonschema"), "is missing")
		}
		if err != nil && p.clamps() && problem.Of(err).GetReason() == problem.LimitExceeded {
			notes = append(notes, p.name+" was reduced to its maximum, "+p.Tag.Get("max"))
			err = p.set(v.FieldByIndex(p.Index), []byte(p.Tag.Get("max")))
		}
		if err != nil {
			return nil, err
		}
	}
	return notes, nil
}

func paramNames(params []param) string {
	return strings.TrimSuffix(rows(slices.DeleteFunc(slices.Clone(params), param.configOnly), func(p param) string { return p.name + ", " }), ", ")
}

func (p param) set(v reflect.Value, raw json.RawMessage) error {
	switch {
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return p.set(v.Elem(), raw)
	case v.CanUint():
		return p.setInteger(v, raw)
	case v.CanFloat():
		if json.Unmarshal(bytes.Trim(raw, `"`), v.Addr().Interface()) != nil {
			return p.wrongType(raw, "a number")
		}
		if most := p.limit("max"); most > 0 && v.Float() > float64(most) {
			return problem.Limit(p.name, fmt.Sprint(most), "use a smaller number")
		}
	case v.Type() == rawType:
		v.SetBytes(raw)
		return p.checkText(string(raw))
	case v.Kind() == reflect.Struct:
		return setObject(p.name, v, raw)
	case v.Kind() == reflect.Slice:
		return p.setList(v, raw)
	case json.Unmarshal(raw, v.Addr().Interface()) != nil:
		return p.wrongType(raw, cmp.Or(map[reflect.Kind]string{reflect.Bool: "true or false", reflect.Map: "an object of strings"}[v.Kind()], "a string"))
	case v.Kind() == reflect.String:
		return p.checkText(v.String())
	}
	return nil
}

func (p param) checkText(s string) error {
	switch chars, size, enum := p.limit("max"), p.limit("bytes"), p.enum(); {
	case chars > 0 && uint64(utf8.RuneCountInString(s)) > chars:
		return problem.Limit(p.name, fmt.Sprintf("%d characters", chars), "shorten it")
	case size > 0 && uint64(len(s)) > size:
		return problem.Limit(p.name, fmt.Sprintf("%d bytes", size), "shorten it, or split it over several calls")
	case len(enum) > 0 && !slices.Contains(enum, s):
		return problem.Invalid(p.name, "use one of "+strings.Join(enum, ", "), "%.64q is not a valid value", s)
	}
	return nil
}

// setList reads strings or objects.
func (p param) setList(v reflect.Value, raw json.RawMessage) error {
	want, objects := "an array of strings", v.Type().Elem().Kind() == reflect.Struct
	if objects {
		want = "an array of objects with the keys " + paramNames(paramsOf(v.Type().Elem()))
	}
	var items []json.RawMessage
	if json.Unmarshal(raw, &items) != nil {
		return p.wrongType(raw, want)
	}
	if most := p.limit("max"); most > 0 && uint64(len(items)) > most {
		return problem.Limit(p.name, fmt.Sprintf("%d items", most), "send fewer items per call")
	}
	if least := p.limit("min"); uint64(len(items)) < least {
		return problem.Invalid(p.name, "send "+want, "needs at least %d items", least)
	}
	v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
	for i, item := range items {
		if objects && item[0] == '{' {
			if err := setObject(fmt.Sprintf("%s[%d]", p.name, i), v.Index(i), item); err != nil {
				return err
			}
		} else if item[0] != '"' || json.Unmarshal(item, v.Index(i).Addr().Interface()) != nil {
			return p.wrongType(raw, want)
		}
	}
	return nil
}

// setObject decodes a nested object. Errors name its fields below path.
func setObject(path string, v reflect.Value, raw json.RawMessage) error {
	_, err := decode(raw, paramsOf(v.Type()), v)
	if e, ok := errors.AsType[*problem.Error](err); ok {
		e.Field = strings.TrimSuffix(path+"."+e.Field, ".")
	}
	return err
}

// decimal limits the exponent, because a long one would allocate a huge number.
var decimal = lazyre.New(`^[-+.\d]+([eE][-+\d]{1,3})?$`)

// setInteger accepts 10, 10.0, 1e1 and "10", which is how the API writes 64-bit numbers.
func (p param) setInteger(v reflect.Value, raw json.RawMessage) error {
	digits, n := bytes.Trim(raw, `"`), new(big.Rat)
	if len(digits) > 32 || !decimal().Match(digits) || n.UnmarshalText(digits) != nil || !n.IsInt() {
		return p.wrongType(raw, "an integer")
	}
	least, most := p.limit("min"), cmp.Or(p.limit("max"), uint64(1)<<min(v.Type().Bits(), 63)-1)
	remedy := fmt.Sprintf("use %d to %d", least, most)
	switch {
	case n.Cmp(new(big.Rat).SetUint64(least)) < 0:
		return problem.Invalid(p.name, remedy, "must be at least %d", least)
	case n.Cmp(new(big.Rat).SetUint64(most)) > 0:
		return problem.Limit(p.name, fmt.Sprint(most), remedy)
	}
	v.SetUint(n.Num().Uint64())
	return nil
}

func (p param) wrongType(raw json.RawMessage, want string) error {
	got := map[byte]string{'{': "an object", '[': "an array of these items", 't': "a boolean", 'f': "a boolean"}[raw[0]]
	if raw[0] == '"' {
		got = "a string such as " + clipText(string(raw), 40)
	}
	return problem.Invalid(p.name, "send "+want, "cannot be %s", cmp.Or(got, fmt.Sprintf("the number %.40s", raw)))
}

// validUnicode rejects invalid UTF-8 and unpaired surrogate escapes, which
// encoding/json would silently replace with U+FFFD.
func validUnicode(raw []byte) bool {
	surrogate := func(i int, digits string) bool {
		return i+6 <= len(raw) && raw[i] == '\\' && raw[i+1] == 'u' && raw[i+2]|0x20 == 'd' && strings.IndexByte(digits, raw[i+3]|0x20) >= 0
	}
	for i := 0; i < len(raw); i++ {
		switch {
		case raw[i] != '\\':
		case surrogate(i, "89ab") && surrogate(i+6, "cdef"):
			i += 11
		case surrogate(i, "89abcdef"):
			return false
		default:
			i++
		}
	}
	return utf8.Valid(raw)
}
