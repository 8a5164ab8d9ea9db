package config

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"murder/internal/textfile"
)

// Problem is one thing that is wrong with a file.
type Problem struct {
	File         string
	Line, Column int // 0 when the key does not stand in the file
	Key          string
	Message      string
	Hint         string // what to do, "" if the message says it
	Tolerated    bool   // murderd starts all the same
}

func (p Problem) Error() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d:%d", p.Line, p.Column)
	}
	b.WriteString(": ")
	if p.Key != "" {
		b.WriteString(p.Key + ": ")
	}
	b.WriteString(p.Message)
	if p.Hint != "" {
		b.WriteString("; " + p.Hint)
	}
	return b.String()
}

// Problems are all that is wrong with a file.
type Problems []Problem

func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.Error()
	}
	return strings.Join(lines, "\n")
}

// Load reads and checks a file, which may have been through any editor. Errors of its content are Problems.
func Load(file string) (*Config, error) {
	c, _, err := Examine(file)
	return c, err
}

// Examine does what Load does, and also returns what is wrong without keeping murderd from starting.
func Examine(file string) (c *Config, tolerated Problems, err error) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, nil, fmt.Errorf("reading the configuration: %w", err)
	}
	return examine(data, file)
}

// Parse reads and checks the content of a file; name stands in errors.
func Parse(data []byte, name string) (*Config, error) {
	c, _, err := examine(data, name)
	return c, err
}

func examine(data []byte, name string) (*Config, Problems, error) {
	data, err := textfile.Decode(data)
	if err != nil {
		return nil, nil, Problems{{File: name, Message: err.Error()}}
	}
	if p, ok := notUTF8(data); ok {
		p.File = name
		return nil, nil, Problems{p}
	}
	c, newer, err := decode(data, name)
	if err != nil {
		return nil, nil, err
	}
	problems := c.validate()
	where := where{}
	if len(problems) > 0 {
		where = positions(data)
	}
	for i := range problems {
		problems[i].File = name
		if at, ok := where.find(problems[i].Key); ok {
			problems[i].Line, problems[i].Column = at.Line, at.Column
		}
	}
	if slices.ContainsFunc(problems, func(p Problem) bool { return !p.Tolerated }) {
		return nil, nil, problems
	}
	return c, append(newer, problems...), nil
}

// notUTF8 finds the first octet that is no text.
func notUTF8(data []byte) (Problem, bool) {
	if utf8.Valid(data) && bytes.IndexByte(data, 0) < 0 {
		return Problem{}, false
	}
	for n, line := range bytes.Split(data, []byte("\n")) {
		for i := 0; i < len(line); {
			r, size := utf8.DecodeRune(line[i:])
			if r == 0 {
				return Problem{Line: n + 1, Column: i + 1, Message: textfile.ErrNUL.Error()}, true
			}
			if r == utf8.RuneError && size == 1 {
				return Problem{Line: n + 1, Column: i + 1, Message: fmt.Sprintf("byte 0x%02x is not valid UTF-8", line[i]), Hint: "save the file as UTF-8"}, true
			}
			i += size
		}
	}
	return Problem{}, false
}

// decode reads a file over the defaults of the role that it names, and says which of its keys only a newer version knows.
func decode(data []byte, name string) (c *Config, newer Problems, err error) {
	var head struct {
		Node struct{ Role string }
	}
	if err := toml.Unmarshal(data, &head); err != nil {
		// A wrong type elsewhere is reported below, with the whole structure at hand.
		head.Node.Role = ""
	}
	if head.Node.Role == "" {
		head.Node.Role = Coordinator
	}
	c = Default(head.Node.Role)
	err = toml.NewDecoder(bytes.NewReader(data)).DisallowUnknownFields().Decode(c)
	if err == nil {
		return c, nil, nil
	}
	var missing *toml.StrictMissingError
	if errors.As(err, &missing) {
		known := newerKeys(c.Node.DataDir)
		var ps Problems
		for _, e := range missing.Errors {
			line, column := e.Position()
			p := Problem{File: name, Line: line, Column: column, Key: keyPath(e.Key()), Message: "unknown key", Hint: suggest(e.Key())}
			if passedOver(e.Key(), known) {
				p.Message, p.Hint, p.Tolerated = "ignored: the key belongs to a newer version that has run on this node", "", true
				newer = append(newer, p)
				continue
			}
			ps = append(ps, p)
		}
		if len(ps) > 0 {
			return nil, nil, ps
		}
		return c, newer, nil
	}
	var syntax *toml.DecodeError
	if errors.As(err, &syntax) {
		line, column := syntax.Position()
		p := Problem{File: name, Line: line, Column: column, Key: keyPath(syntax.Key()),
			Message: strings.TrimPrefix(syntax.Error(), "toml: "), Hint: expected(syntax.Key())}
		switch {
		case strings.Contains(p.Message, "cannot decode"): // in the words of Go
			p.Message = "has a value of the wrong type"
		case strings.Contains(p.Message, "expected keyword"), strings.Contains(p.Message, "start of value"), strings.Contains(p.Message, "expected newline"):
			p.Hint = `a text stands in quotes: key = "text"`
		}
		if r := runeAt(data, line, column); r > unicode.MaxASCII {
			p.Message, p.Hint = fmt.Sprintf("%q (%U) is not allowed here", r, r), "text copied from a web page or a document can contain such spaces and quotes: retype them"
		}
		return nil, nil, Problems{p}
	}
	if value, ok := errors.AsType[*valueError](err); ok {
		return nil, nil, Problems{value.locate(data, name)}
	}
	return nil, nil, fmt.Errorf("%s: %w", name, err)
}

// runeAt returns what stands at a place that counts from 1, 0 if that is nothing.
func runeAt(data []byte, line, column int) rune {
	lines := bytes.Split(data, []byte("\n"))
	if line < 1 || line > len(lines) || column < 1 || column > len(lines[line-1]) {
		return 0
	}
	r, _ := utf8.DecodeRune(lines[line-1][column-1:])
	return r
}

// expected says what type a key has.
func expected(key []string) string {
	t, ok := typeOf(key)
	if !ok || len(key) == 0 {
		return ""
	}
	return "want " + describe(t)
}

func describe(t reflect.Type) string {
	switch {
	case isDuration(t):
		return `a duration such as "10s"`
	case t == reflect.TypeFor[Rate]():
		return `a rate such as "40MB/s"`
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.Slice:
		return `a list such as ["a", "b"]`
	case t.Kind() == reflect.String:
		return "a quoted string"
	case t.Kind() == reflect.Struct, t.Kind() == reflect.Map:
		return "a table"
	}
	return "a number"
}

// typeOf finds the type of the field that a key names.
func typeOf(key []string) (reflect.Type, bool) {
	t := reflect.TypeFor[Config]()
	for _, part := range key {
		switch t.Kind() {
		case reflect.Map:
			t = t.Elem()
		case reflect.Struct:
			f, ok := field(t, part)
			if !ok {
				return nil, false
			}
			t = f.Type
		default:
			return nil, false
		}
	}
	return t, true
}

func field(t reflect.Type, key string) (reflect.StructField, bool) {
	for i := range t.NumField() {
		if f := t.Field(i); f.Tag.Get("toml") == key {
			return f, true
		}
	}
	return reflect.StructField{}, false
}

// suggest names the known key that is nearest to an unknown one.
func suggest(key []string) string {
	// The unknown part may stand above the last one.
	for i := range key {
		parent, ok := typeOf(key[:i])
		if !ok || parent.Kind() != reflect.Struct {
			continue
		}
		if _, ok := field(parent, key[i]); ok {
			continue
		}
		best, distance := "", len(key[i])/2+1
		var all []string
		for j := range parent.NumField() {
			name := parent.Field(j).Tag.Get("toml")
			all = append(all, name)
			if d := editDistance(key[i], name); d < distance {
				best, distance = name, d
			}
		}
		if best != "" {
			return fmt.Sprintf("did you mean %q?", best)
		}
		return "known here: " + strings.Join(all, ", ")
	}
	return ""
}

// editDistance is the number of octets to change, add or remove.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// keyPath writes a key as a file would: bare where possible, quoted otherwise.
func keyPath(parts []string) string {
	quoted := slices.Clone(parts)
	for i, part := range quoted {
		if !bare(part) {
			quoted[i] = strconv.Quote(part)
		}
	}
	return strings.Join(quoted, ".")
}

func bare(s string) bool {
	return s != "" && strings.Trim(s, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") == ""
}

// where maps the keys of a file to their places.
type where map[string]unstable.Position

// positions finds the keys of a file that has been decoded before. The library offers no other way
// to them than its unstable part; should that change, messages lose their line and nothing else.
func positions(data []byte) where {
	w := where{}
	var p unstable.Parser
	p.Reset(data)
	var table []string
	for p.NextExpression() {
		node := p.Expression()
		var key []string
		var at unstable.Position
		for it := node.Key(); it.Next(); {
			if len(key) == 0 {
				at = p.Shape(it.Node().Raw).Start
			}
			key = append(key, string(it.Node().Data))
		}
		if node.Kind == unstable.KeyValue {
			key = append(slices.Clone(table), key...)
		} else {
			table = key
		}
		w[keyPath(key)] = at
	}
	return w
}

// find returns the place of a key, or of the nearest table above it.
func (w where) find(key string) (unstable.Position, bool) {
	for key != "" {
		if at, ok := w[key]; ok {
			return at, true
		}
		i := strings.LastIndexByte(key, '.')
		if i < 0 {
			break
		}
		key = key[:i]
	}
	return unstable.Position{}, false
}
