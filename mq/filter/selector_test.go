package filter

import (
	"regexp"
	"strings"
	"testing"

	"warren/mq"
)

// expandNames replaces each $name with the term that reads that header.
func expandNames(selector string) string {
	return regexp.MustCompile(`\$(\w+)`).ReplaceAllString(selector, `{'ident',<<"$1">>}`)
}

func TestSelectorsHaveThreeValuedLogic(t *testing.T) {
	m := MessageWithHeaders(mq.Table{
		{Key: "n", Value: int32(3)}, {Key: "n", Value: int32(4)}, {Key: "half", Value: float32(0.5)},
		{Key: "s", Value: `grün_"`}, {Key: "yes", Value: true}, {Key: "table", Value: mq.Table{}},
	})
	for want, selectors := range map[kind][]string{
		kindTrue: {
			`$yes`, `{'=',$n,3.0}`, `{'<',{'-',$n},-2}`, `{'=',{'/',$n,6},$half}`, `{'<',{'*',$n,$n},1.0E10}`,
			`{'between',$n,3,3}`, `{'not_between',$n,4,5}`, `{'in',$s,[<<"a">>,<<"grün_\"">>]}`, `{'not_in',$s,[]}`,
			`{'like',$s,<<"gr_n%">>,'no_escape'}`, `{'like',$s,<<"%!__">>,<<"!">>}`, `{'is_null',$table}`, `{'or',$absent,'true'}`,
			strings.Repeat(`{'or','false',`, 1000) + `$yes` + strings.Repeat(`}`, 1000),
		},
		kindFalse:   {`{'=',$n,<<"3">>}`, `{'>',$s,1}`, `{'between',$s,1,2}`, `{'between',$n,1,2}`, `{'not_null',$absent}`, `{'and',$absent,'false'}`},
		kindUnknown: {`{'not',$absent}`, `{'<>',$absent,1}`, `{'not_in',$absent,[]}`, `{'not_between',$n,$absent,5}`, `{'not_like',$absent,<<"">>,'no_escape'}`},
	} {
		for _, selector := range selectors {
			f, err := ParseSelector(expandNames(selector) + ".")
			if err != nil {
				t.Fatalf("%.80s: %v", selector, err)
			}
			if got := f.conditions[0](m).kind; got != want {
				t.Errorf("%.80s has the kind %d, want %d", selector, got, want)
			}
		}
	}
}

func TestMalformedSelectorsAreRefused(t *testing.T) {
	for _, selector := range []string{
		``, `n > 3`, `{}`, `[]`, `maybe`, `1.0e999`, `{'and','true'}`, `{'xor',1,2}`, `{'ident',1}`, `{'in',$s,1}`,
		`{'like',$s,<<"a">>,<<"ab">>}`, `{'like',$s,<<"a!">>,<<"!">>}`,
		`{'like',$s,<<"` + strings.Repeat("_", charactersMax+1) + `">>,'no_escape'}`,
		strings.Repeat(`{'not',`, selectorDepthMax) + `1` + strings.Repeat(`}`, selectorDepthMax),
		strings.Repeat(`{'*',9,`, 201) + `1` + strings.Repeat(`}`, 201),
		strings.Repeat(`{'or',{'like',$s,<<"_">>,'no_escape'},`, 201) + `true` + strings.Repeat(`}`, 201),
		`true` + strings.Repeat(" ", selectorBytesMax),
	} {
		if _, err := ParseSelector(expandNames(selector)); err == nil {
			t.Errorf("%.80s was accepted", selector)
		}
	}
}
