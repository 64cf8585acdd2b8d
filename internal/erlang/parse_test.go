package erlang

import (
	"errors"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"[{a, 1}, % comment\r\n {'B c', -2.5e3}].":     `[{a, 1}, {'B c', -2.5e3}]`,
		`{16#ff, 1_000, +7, 0.4}`:                      `{255, 1000, 7, 0.4}`,
		`<<16706:16, 16706:16/native, 67:8/big>>`:      `"ABBAC"`,
		`{2 * 60*1000, 1 + 2 * 3, (1 + 2) * 3, 7-2-1}`: `{120000, 7, 9, 4}`,
		`{7 div 2, 1 / 4, 2 * 0.3, 4 / 2}`:             `{3, 0.25, 0.6, 2.0}`,
		`"a" "b%c"`:                                    `"ab%c"`,
		`[<<>>, <<"é"/utf8>>, <<"a", 98>>, ~"c"]`:      `["", "é", "ab", "c"]`,
		`"\101\x42\x{43}\s\n\\\"\."`:                   `"ABC \n\\\"."`,
		`#{<<"k">> => [], a => #{}}`:                   `#{"k" => [], a => #{}}`,
		`{fun m:f/3, funny, 'and', rabbit@host}`:       `{fun m:f/3, funny, 'and', rabbit@host}`,
		"[\u00a0a]":                                    `[a]`,
	} {
		if got, err := Parse(text); err != nil || got.String() != want {
			t.Errorf("%s: got %s, %v, want %s", text, &got, err, want)
		}
	}
}

func TestSyntaxErrorHasLineButNoInputText(t *testing.T) {
	for text, line := range map[string]int{
		"[a,\n secret secret]": 2, "[\n\n\"secret\n\n": 3, "[a].\n[secret].": 2, "[secret,\n]": 2, "#{secret}": 1,
		"<<secret>>": 1, "2#9": 1, "1 div 0": 1, "1.5 div 1": 1, "2 * secret": 1, "(1": 1, strings.Repeat("(", 100): 1, strings.Repeat("99999 * ", 9) + "1": 1, `"""secret"""`: 1, strings.Repeat("[", 100): 1, "": 1,
	} {
		var syntax *SyntaxError
		if _, err := Parse(text); !errors.As(err, &syntax) || syntax.Line != line || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %#v, want an error in line %d", text, err, line)
		}
	}
}

func FuzzTermRoundTrip(f *testing.F) {
	f.Add(`[{a, "b\n", <<"c">>, #{1 => 2.0}, fun m:f/1, 'x y'}].`)
	f.Fuzz(func(t *testing.T, text string) {
		first, err := Parse(text)
		if err != nil {
			return
		}
		if second, err := Parse(first.String()); err != nil || second.String() != first.String() {
			t.Errorf("%s is read back as %s, %v", &first, &second, err)
		}
	})
}
