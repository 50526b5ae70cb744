package decodelimit

import "strings"

// namesPerItem prices go-toml's linear search of a table: a key counts as one more
// item for each namesPerItem different keys before it.
const namesPerItem = 512

// TOML checks a TOML text. Each part of a dotted key or table name is an item and a level.
func (l Limits) TOML(text string) *Error {
	s := tomlScanner{inKey: true, names: map[string]bool{}}
	for i := 0; i < len(text); {
		n := s.next(text[i:])
		if over := l.check(max(s.depth, len(s.open)), s.items, i); over != nil {
			return over
		}
		i += n
	}
	return nil
}

type tomlScanner struct {
	depth, items    int
	tableDepth      int // of the last [table] header
	inKey, inHeader bool
	open            []tomlContainer
	names           map[string]bool
}

// tomlContainer is an array or an inline table.
type tomlContainer struct {
	depth   int
	isTable bool
}

// next consumes one token and returns its length.
func (s *tomlScanner) next(rest string) int {
	switch c := rest[0]; c {
	case ' ', '\t', '\r', '.':
	case '#':
		return lengthBefore(rest, "\n")
	case '\n':
		s.endLine()
	case '=':
		s.inKey = false
	case '[', '{':
		s.begin(c == '{')
	case ']', '}':
		s.open, s.inKey = s.open[:max(len(s.open)-1, 0)], false
	case ',':
		if len(s.open) > 0 {
			top := s.open[len(s.open)-1]
			s.depth, s.inKey = top.depth, top.isTable
		}
	case '"', '\'':
		return s.word(rest[:tomlStringLength(rest)])
	default:
		return s.word(rest[:lengthBefore(rest, " \t\r\n.#=[]{},\"'")])
	}
	return 1
}

func (s *tomlScanner) endLine() {
	if s.inHeader {
		s.tableDepth, s.inHeader = s.depth, false
	}
	if len(s.open) == 0 {
		s.depth, s.inKey = s.tableDepth, true
	}
}

func (s *tomlScanner) begin(isTable bool) {
	if !isTable && s.inKey && len(s.open) == 0 {
		s.depth, s.inHeader = 0, true
		return
	}
	s.value()
	if !isTable {
		s.depth++
	}
	s.open, s.inKey = append(s.open, tomlContainer{s.depth, isTable}), isTable
}

func (s *tomlScanner) word(text string) int {
	if s.inKey {
		s.depth, s.items = s.depth+1, s.items+1+len(s.names)/namesPerItem
		s.names[text] = true
	} else {
		s.value()
	}
	return len(text)
}

// value counts an array element. The value of a key was counted with the key.
func (s *tomlScanner) value() {
	if len(s.open) > 0 && !s.open[len(s.open)-1].isTable {
		s.items++
	}
}

func lengthBefore(text, delimiters string) int {
	if n := strings.IndexAny(text, delimiters); n >= 0 {
		return n
	}
	return len(text)
}

// tomlStringLength measures the string that text starts with, including its quotes.
func tomlStringLength(text string) int {
	quote := text[:1]
	if strings.HasPrefix(text, `"""`) || strings.HasPrefix(text, "'''") {
		quote = text[:3]
	}
	for i := len(quote); i < len(text); i++ {
		if text[i] == '\\' && quote[0] == '"' {
			i++
		} else if strings.HasPrefix(text[i:], quote) {
			if len(quote) == 1 {
				return i + 1
			}
			// The content of a multi-line string may end with quotes.
			return len(text) - len(strings.TrimLeft(text[i:], quote[:1]))
		}
	}
	return len(text)
}
