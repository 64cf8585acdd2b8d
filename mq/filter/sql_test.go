package filter

import (
	"encoding/binary"
	"math"
	"math/big"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"warren/mq/amqp10/codec"
)

func compound(code byte, items ...[]byte) codec.Value {
	b, start := codec.Begin(nil, code)
	for _, item := range items {
		b = append(b, item...)
	}
	return codec.ValueOf(codec.Finish(b, start, len(items)))
}

func text(s string) []byte   { return codec.AppendString(nil, s) }
func symbol(s string) []byte { return codec.AppendSymbol(nil, s) }
func long(n int64) []byte    { return codec.AppendLong(nil, n) }
func double(f float64) []byte {
	return binary.BigEndian.AppendUint64([]byte{codec.Double}, math.Float64bits(f))
}

var null = []byte{codec.Null}

func sampleMessage() *Message {
	return &Message{
		NowMs:    5000,
		Priority: 7, HasPriority: true,
		Properties: compound(codec.List, codec.AppendUlong(nil, 12345), codec.AppendBytes(nil, codec.Binary, "guest"), text("orders"),
			text("Order 17"), null, text("&c"), symbol("text/plain"), null, null, codec.AppendTimestamp(nil, 4000), text("g"), codec.AppendUint(nil, 9)),
		ApplicationProperties: compound(codec.Map,
			text("n"), long(7), text("zero"), long(0), text("f"), double(2.5), text("s"), text("héllo"), text("sym"), symbol("abc"),
			text("yes"), []byte{codec.True}, text("no"), []byte{codec.False}, text("nothing"), null, text("quote"), text(`it's "x"`),
			text("max"), long(math.MaxInt64), text("min"), long(math.MinInt64), text("umax"), codec.AppendUlong(nil, math.MaxUint64),
			text("order-status"), text("new"), text("a[0]"), long(1), text("date"), long(2), text("under"), text("_a%"),
			text("list"), []byte{codec.List0}),
	}
}

// The conditions that are true, false and unknown for sampleMessage.
var (
	trueConditions = []string{
		`TRUE`, `yes`, `NOT no`, `yes = TRUE`, `yes <> no`, `missing OR yes`, `yes OR missing`, `yes OR yes AND no`, `NOT n = 8`, `NOT NOT yes`,
		`n = 7`, `n = 7.0`, `n != 8`, `n <> 'a'`, `n >= 7`, `n <= 7`, `n > f`, `f < 3`, `f = 0.25E1`, `f = 25.0E-1`, `n = 007`,
		`s = 'héllo'`, `s = "héllo"`, `s > 'h'`, `sym = 'abc'`, `sym = 0x616263`, `quote = 'it''s "x"'`, `quote = "it's ""x"""`,
		`1 + 2 * 3 = n`, `(1 + 2) * 3 = 9`, `10 - 2 - 1 = n`, `n / 2 = 3.5`, `n % 4 = 3`, `-n % 4 = -3`, `n % -4 = 3`, `+n = 7`, `n-1=6`, `f * 2 = 5`,
		`max + 1 > max`, `max + 1 = 9223372036854775808`, `min - 1 < min`, `-min = max + 1`, `min * -1 > 0`, `min % -1 = 0`, `max * max % 10 = 9`,
		`umax = 18446744073709551615`, `umax > max`, `umax - umax = 0`, `max < 9223372036854775808.0`, `9007199254740993 > 9007199254740992.0`,
		`missing IS NULL`, `nothing IS NULL`, `list IS NULL`, `n IS NOT NULL`, `p.reply_to IS NULL`, `p.reply_to_group_id IS NULL`,
		`n IN (1, 'a', 3 + 4)`, `n IN (7.0)`, `s NOT IN ('a', 'b')`, `n NOT IN (missing)`, `yes IN (TRUE)`,
		`s LIKE 'héllo'`, `s LIKE 'h_llo'`, `s LIKE '%'`, `s LIKE 'h%o'`, `s LIKE '%l%l%'`, `s LIKE '_____'`, `s NOT LIKE 'H%'`, `sym LIKE 'a%'`,
		`under LIKE '\_a\%' ESCAPE '\'`, `under LIKE '__a%' ESCAPE '_'`, `under LIKE '_a%%' ESCAPE '%'`,
		`h.priority = 7`, `header.priority > 4`, `p.message_id = 12345`, `properties.user_id = 'guest'`, `p.to = 'orders'`, `p.subject LIKE 'Order%'`,
		`p.correlation_id = '&c'`, `p.content_type = 'text/plain'`, `p.creation_time = 4000`, `p.creation_time < UTC()`, `p.group_id = 'g'`, `p.group_sequence % 3 = 0`,
		`a.n = 7`, `application_properties.n = 7`, `[order-status] = 'new'`, `[a[[0]]] = 1`, `[date] = 2`, `a.date = 2`, "n\t=\r\n7",
	}
	falseConditions = []string{
		`FALSE`, `no`, `missing AND no`, `no AND missing`, `no OR no`, `(yes OR yes) AND no`, `NOT yes AND no`,
		`n = 'a'`, `n > 'a'`, `n < 'a'`, `n >= 'a'`, `yes > no`, `yes >= yes`, `yes = 1`, `n < 7`, `n > 7`, `n / 2 = 3`, `max + 1 = max + 2`, `N IS NOT NULL`,
		`n IN (1, 2)`, `n IN (missing)`, `s LIKE 'h'`, `s LIKE 'h__llo'`, `s LIKE 'hél%llo'`, `s LIKE ''`, `s LIKE 'h.llo'`, `s LIKE '\_%' ESCAPE '\'`,
	}
	unknownConditions = []string{
		`missing`, `n`, `s`, `missing AND yes`, `yes AND missing`, `missing OR no`, `n AND yes`, `missing = missing`, `missing <> 1`, `nothing = 1`,
		`n / zero = 1`, `zero / zero = 1`, `f / 0.0 = 1`, `n % zero = 1`, `umax % zero = 1`, `n % f = 1`, `s + s = s`, `-s = 1`, `+s = s`, `missing + 1 = 1`,
		`missing IN (1)`, `missing LIKE '%'`, `n LIKE '7'`,
	}
)

// evaluate returns the truth value of a condition, as a user can observe it.
func evaluate(t *testing.T, sql string, m *Message) kind {
	t.Helper()
	for condition, result := range map[string]kind{sql: kindTrue, "NOT (" + sql + ")": kindFalse} {
		f, err := ParseSQL(condition)
		if err != nil {
			t.Fatalf("%s: %v", condition, err)
		}
		if f.Matches(m) {
			return result
		}
	}
	return kindUnknown
}

func TestSQLHasThreeTruthValues(t *testing.T) {
	names := []string{kindUnknown: "unknown", kindFalse: "false", kindTrue: "true"}
	for want, conditions := range map[kind][]string{kindTrue: trueConditions, kindFalse: falseConditions, kindUnknown: unknownConditions} {
		for _, sql := range conditions {
			if got := evaluate(t, sql, sampleMessage()); got != want {
				t.Errorf("%s is %s, want %s", sql, names[got], names[want])
			}
		}
	}
}

func TestFloatOverflowIsUnknown(t *testing.T) {
	if evaluate(t, `1.0E308 * 10 > 0`, &Message{}) != kindUnknown {
		t.Error("the product is a number")
	}
}

func TestAbsentPriorityIsTheDefault(t *testing.T) {
	if evaluate(t, `h.priority = 4`, &Message{}) != kindTrue {
		t.Error("the priority is not 4")
	}
}

func TestSQLErrorsGivePositionAndCause(t *testing.T) {
	for sql, want := range map[string]string{
		``:                        `at character 1: expected a name or a value, found the end`,
		`'é' = 1 2`:               `at character 9: expected an operator or the end, found "2"`,
		`a = 1 and b = 2`:         `at character 7: write AND in upper case`,
		`a = b = c`:               `at character 7: expected an operator or the end`,
		`a = NULL`:                `at character 5: expected a name or a value, found "NULL"`,
		`(a = 1`:                  `at character 7: expected ), found the end`,
		`a = 'b`:                  `at character 5: the string has no closing quote`,
		`[a[b] = 1`:               `at character 1: expected a closing ]`,
		`a = 0xABC`:               `at character 5: expected pairs of hexadecimal digits`,
		`a = 1.0E999`:             `at character 5: expected a number`,
		`a = 1.0E`:                `at character 5: expected a number`,
		`größe = 1`:               `at character 3: unexpected character "ö"`,
		`UPPER(a) = 'A'`:          `at character 1: UPPER is reserved and not supported`,
		`h.ttl = 1`:               `at character 1: cannot filter by "h.ttl"`,
		`m.x = 1`:                 `at character 1: cannot filter by "m.x"`,
		`p.colour = 1`:            `at character 1: cannot filter by "p.colour"`,
		`a NOT 1`:                 `at character 7: expected LIKE or IN`,
		`a IS 1`:                  `at character 6: expected NULL`,
		`a IN ()`:                 `at character 7: expected a name or a value`,
		`a LIKE b`:                `at character 8: expected a string`,
		`a LIKE 'b' ESCAPE 'cd'`:  `at character 19: ESCAPE needs exactly one character`,
		`a LIKE 'b!' ESCAPE '!'`:  `at character 8: the pattern ends with its escape character`,
		`UTC > 1`:                 `at character 5: expected (`,
		"a = '\xff'":              `the expression is not UTF-8`,
		strings.Repeat("(", 201):  `at character 201: the expression has more than 200 tokens`,
		strings.Repeat("a", 4097): `the expression has more than 4096 characters`,
	} {
		if _, err := ParseSQL(sql); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.40s: got %v, want %s", sql, err, want)
		}
	}
}

func TestSQLAtItsLimitsIsAccepted(t *testing.T) {
	for _, sql := range []string{"'" + strings.Repeat("é", 4094) + "'", strings.Repeat("NOT ", 199) + "a"} {
		if _, err := ParseSQL(sql); err != nil {
			t.Errorf("%.20s: %v", sql, err)
		}
	}
}

func TestIntegersNeverOverflow(t *testing.T) {
	edges := []int64{0, 1, -1, 2, -2, 3037000500, -3037000500, 1 << 32, 1 << 62, math.MaxInt64 - 1, math.MaxInt64, math.MinInt64 + 1, math.MinInt64}
	for _, a := range edges {
		for _, b := range edges {
			for _, operator := range []byte("+-*") {
				want := calculateLarge(operator, big.NewInt(a), big.NewInt(b))
				if got := calculate(operator, integer(a), integer(b)).toLarge(); got.Cmp(want) != 0 {
					t.Errorf("%d %c %d = %v, want %v", a, operator, b, got, want)
				}
			}
		}
	}
}

func TestPatternsAgreeWithRegularExpressions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	letters := []string{"a", "é", "\n"}
	for i := range 3000 {
		var like, subject string
		for range random.IntN(8 + i%10/9*200) { // one in ten may need several words of states
			element := append(letters, "%", "_")[random.IntN(5)]
			like += element
			if element == "%" || element == "_" || random.IntN(len(like)+2) == 0 {
				element = strings.Repeat(letters[random.IntN(3)], map[bool]int{true: random.IntN(3), false: 1}[element != "_"])
			}
			subject += element
		}
		p, _ := parsePattern(like, -1)
		want := regexp.MustCompile("(?s)^" + strings.NewReplacer("%", ".*", "_", ".").Replace(like) + "$").MatchString(subject)
		if p.matches([]byte(subject)) != want {
			t.Fatalf("%q LIKE %q is not %v", subject, like, want)
		}
	}
}

// A matcher that backtracks would not finish.
func TestLongPatternWithManyWildcards(t *testing.T) {
	m := &Message{ApplicationProperties: compound(codec.Map, text("s"), text(strings.Repeat("a", 100_000)))}
	for _, like := range []string{strings.Repeat("%_", 2000) + "b%", "%" + strings.Repeat("a_", 2000) + "b%"} {
		if evaluate(t, "s LIKE '"+like+"'", m) != kindFalse {
			t.Errorf("%.20s is not false", like)
		}
	}
}

func TestMatchingDoesNotAllocate(t *testing.T) {
	f, err := ParseSQL(`p.subject LIKE '%d_r%' AND n * 2 + f > h.priority AND s IN ('a', 'héllo') AND p.creation_time < UTC() AND missing IS NULL`)
	if err != nil {
		t.Fatal(err)
	}
	m, matches := sampleMessage(), false
	if allocations := testing.AllocsPerRun(1000, func() { matches = f.Matches(m) }); allocations != 0 || !matches {
		t.Errorf("%v allocations, matches = %v", allocations, matches)
	}
}

func FuzzSQL(f *testing.F) {
	section := codec.AppendValue(nil, sampleMessage().ApplicationProperties)
	for _, conditions := range [][]string{trueConditions, unknownConditions} {
		for _, sql := range conditions {
			f.Add(sql, section)
		}
	}
	f.Fuzz(func(t *testing.T, sql string, section []byte) {
		filter, err := ParseSQL(sql)
		if err != nil {
			return
		}
		v := codec.ValueOf(section)
		m := &Message{Properties: v, ApplicationProperties: v}
		matches := filter.Matches(m)
		if negation, err := ParseSQL("NOT (" + sql + ")"); err == nil && matches && negation.Matches(m) {
			t.Errorf("%s and its negation both match", sql)
		}
	})
}
