package diagnosis

import (
	"fmt"
	"regexp/syntax"
	"strings"
	"sync"

	"warren/fsm/meta"
)

// A match takes at most one step for each element of the pattern and byte of the name, and a step about 15 ns.
const (
	// patternElementsMax is enough for any pattern without counted repetitions or classes of Unicode.
	patternElementsMax = 400
	// matchStepsMax bounds the work of all patterns in one request.
	matchStepsMax = 20_000_000
	// runesPerElement is the size of a character class that costs as much as another element.
	runesPerElement = 32
)

// acceptPattern is the pattern of an acceptance, with its cost.
type acceptPattern struct {
	*meta.Pattern
	elements int
	literal  string // a part of every name that matches
}

var plainGroups = strings.NewReplacer("(?=", "(?:", "(?!", "(?:", "(?<=", "(?:", "(?<!", "(?:")

func compileAcceptPattern(text string) (p acceptPattern, err error) {
	if err := meta.CheckPatternSize(text); err != nil {
		return p, err
	}

	program, err := compileProgram(text)
	if err != nil { // count a look-around as a plain group
		program, err = compileProgram(plainGroups.Replace(text))
	}
	if err != nil {
		return p, err
	}

	for _, instruction := range program.Inst {
		p.elements += 1 + len(instruction.Rune)/runesPerElement
	}
	if p.elements > patternElementsMax {
		return acceptPattern{}, fmt.Errorf("it expands to %d elements, the limit is %d: use * or + instead of counts", p.elements, patternElementsMax)
	}

	if unanchored, err := compileProgram(strings.TrimPrefix(text, "^")); err == nil {
		p.literal, _ = unanchored.Prefix()
	}
	p.Pattern, err = meta.CompilePattern(text)
	return p, err
}

func compileProgram(text string) (*syntax.Prog, error) {
	re, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	return syntax.Compile(re.Simplify())
}

// stepsFor returns the most work that a match can take, or 0 if the name cannot match.
func (p acceptPattern) stepsFor(name string) int {
	if !strings.Contains(name, p.literal) {
		return 0
	}
	return p.elements * (len(name) + 1)
}

// patternCache keeps the cost of compiling out of the requests. It is safe for concurrent use.
type patternCache struct {
	mu     sync.Mutex
	byText map[string]acceptPattern
}

var compiledPatterns = patternCache{byText: map[string]acceptPattern{}}

// get returns a pattern that matches nothing if the text is not acceptable.
func (c *patternCache) get(text string) acceptPattern {
	c.mu.Lock()
	defer c.mu.Unlock()

	p, isCompiled := c.byText[text]
	if isCompiled {
		return p
	}

	if len(c.byText) >= 2*acceptancesMax { // most have been withdrawn
		clear(c.byText)
	}
	p, _ = compileAcceptPattern(text) // Accept has reported the error
	c.byText[text] = p
	return p
}
