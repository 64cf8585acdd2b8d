package filter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// token is a word of an SQL expression. The last token of an expression has no text.
type token struct {
	at      int        // the offset in bytes
	text    string     // as written
	operand expression // set for a constant and an identifier
}

const (
	digits  = "0123456789"
	letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

var (
	// symbols has each symbol before its prefixes.
	symbols  = []string{"<>", "!=", "<=", ">=", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", ","}
	keywords = []string{"AND", "OR", "NOT", "LIKE", "ESCAPE", "IN", "IS", "NULL", "TRUE", "FALSE", "UTC"}
	// unsupportedWords are reserved by the standard.
	unsupportedWords = []string{"EXISTS", "LOWER", "UPPER", "LEFT", "RIGHT", "SUBSTRING", "DATE"}
)

// errorAt adds to an error the position of a byte offset, counted in characters from 1.
func errorAt(sql string, at int, err error) error {
	return fmt.Errorf("at character %d: %w", utf8.RuneCountInString(sql[:at])+1, err)
}

// scan splits an expression into tokens.
func scan(sql string) (tokens []token, _ error) {
	for at := 0; ; {
		if at = skip(sql, at, " \t\f\n\r"); at == len(sql) {
			return append(tokens, token{at: at}), nil
		}
		size, operand, err := scanToken(sql[at:])
		if len(tokens) == tokensMax {
			err = fmt.Errorf("the expression has more than %d tokens", tokensMax)
		}
		if err != nil {
			return nil, errorAt(sql, at, err)
		}
		tokens = append(tokens, token{at, sql[at : at+size], operand})
		at += size
	}
}

// skip returns the offset of the first character from at that is not in set.
func skip(s string, at int, set string) int { return len(s) - len(strings.TrimLeft(s[at:], set)) }

// scanToken scans the token at the start of s.
func scanToken(s string) (size int, operand expression, err error) {
	switch c := s[0]; {
	case isQuote(c):
		text, size, err := scanString(s)
		return size, constant(value{kind: kindBytes, bytes: []byte(text)}), err
	case c == '[':
		return scanDelimited(s)
	case strings.HasPrefix(s, "0x"):
		size = skip(s, 2, digits+letters)
		b, err := hex.DecodeString(s[2:size])
		if err != nil || len(b) == 0 {
			return 0, nil, errors.New("expected pairs of hexadecimal digits after 0x")
		}
		return size, constant(value{kind: kindBytes, bytes: b}), nil
	case strings.IndexByte(digits, c) >= 0:
		return scanNumber(s)
	case strings.IndexByte(letters, c) >= 0:
		size = skip(s, 0, letters+digits+"_.")
		operand, err = parseWord(s[:size])
		return size, operand, err
	}
	for _, symbol := range symbols {
		if strings.HasPrefix(s, symbol) {
			return len(symbol), nil, nil
		}
	}
	return 0, nil, fmt.Errorf("unexpected character %.1q; put a name with special characters in [brackets]", s)
}

func isQuote(c byte) bool { return c == '\'' || c == '"' }

// scanString scans a string constant, in which a doubled quote stands for itself.
func scanString(s string) (text string, size int, err error) {
	text, size, ok := scanEnclosed(s, s[0], s[0])
	if !ok {
		return "", 0, errors.New("the string has no closing quote")
	}
	return text, size, nil
}

// scanDelimited scans the name of an application property in brackets.
func scanDelimited(s string) (size int, operand expression, err error) {
	key, size, ok := scanEnclosed(s, '[', ']')
	if !ok {
		return 0, nil, errors.New("expected a closing ]; write a bracket inside a name twice")
	}
	return size, readApplicationProperty(key), nil
}

// scanEnclosed returns the text between two delimiters, in which each delimiter must be doubled.
func scanEnclosed(s string, opening, closing byte) (text string, size int, ok bool) {
	var b []byte
	for i := 1; i < len(s); i++ {
		if c := s[i]; c == opening || c == closing {
			if i++; i == len(s) || s[i] != c {
				return string(b), i, c == closing
			}
		}
		b = append(b, s[i])
	}
	return "", 0, false
}

func scanNumber(s string) (size int, operand expression, err error) {
	size = skip(s, 0, digits)
	if !strings.HasPrefix(s[size:], ".") {
		n, _ := new(big.Int).SetString(s[:size], 10)
		return size, constant(largeInteger(n)), nil
	}
	size = skip(s, size+1, digits)
	if strings.HasPrefix(s[size:], "E") {
		size = skip(s, skip(s, size+1, "+-"), digits)
	}
	f, err := strconv.ParseFloat(s[:size], 64)
	if err != nil {
		return 0, nil, errors.New("expected a number such as 1.5 or 1.5E6, in the range of a double")
	}
	return size, constant(float(f)), nil
}

// parseWord returns the operand that a word names, or nil for an operator.
func parseWord(word string) (expression, error) {
	switch upper := strings.ToUpper(word); {
	case word == "TRUE" || word == "FALSE":
		return constant(boolean(word == "TRUE")), nil
	case slices.Contains(keywords, word):
		return nil, nil
	case slices.Contains(keywords, upper):
		return nil, fmt.Errorf("write %s in upper case, or [%s] for an application property", upper, word)
	case slices.Contains(unsupportedWords, upper):
		return nil, fmt.Errorf("%s is reserved and not supported; write [%s] for an application property", upper, word)
	}
	section, name, qualified := strings.Cut(word, ".")
	switch {
	case !qualified:
		return readApplicationProperty(word), nil
	case name == "" || strings.Contains(name, "."):
	case section == "a" || section == "application_properties":
		return readApplicationProperty(name), nil
	case (section == "h" || section == "header") && name == "priority":
		return readPriority, nil
	case section == "p" || section == "properties":
		if position := findProperty(name, "_"); position >= 0 {
			return readProperty(position), nil
		}
	}
	return nil, fmt.Errorf("cannot filter by %.64q: use h.priority, a property such as p.message_id, or an application property, in [brackets] if it has a dot", word)
}
