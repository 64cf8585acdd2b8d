package ordinary

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/ordinary/app"
	"warren/test/ordinary/score"
)

const (
	// An unfinished run fails the test only for the tested build, which therefore gets more time than the others.
	testedLimitFactor = 6
	// All applications share the nodes in a rolling restart, so they all get more time.
	restartLimitFactor = 3
	// Each declaration waits for a node that lags.
	lagLimitFactor = 6
)

// comparison holds the settings of TestComparison.
type comparison struct {
	brokers    []score.Broker
	binaries   map[score.Broker]string
	rabbitURLs []string
	roundsMin  int
	timeLimit  time.Duration // of one run
}

// No application is more than 20 % slower than on the best of the releases in OLD.
func TestComparison(t *testing.T) {
	if len(listIn("OLD")) == 0 {
		t.Skip("run make ordinary")
	}
	forEachSurrounding(t, newComparison(t).compare)
}

func newComparison(t *testing.T) *comparison {
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "1"))
	if err != nil || rounds < 1 {
		t.Fatal("ROUNDS must be a positive number")
	}
	limit, err := time.ParseDuration(cmp.Or(os.Getenv("LIMIT"), "5s"))
	if err != nil || limit <= 0 {
		t.Fatal("LIMIT must be a duration, such as 5s")
	}
	c := &comparison{binaries: map[score.Broker]string{}, rabbitURLs: listIn("RABBITMQ"), roundsMin: rounds, timeLimit: limit}
	c.addBuild(score.Broker{Name: "this build", Role: score.Tested}, harness.Binary(t))
	for _, old := range listIn("OLD") {
		c.addBuild(score.Broker{Name: old, Role: score.Release}, harness.BinaryOf(t, old))
	}
	return c
}

func (c *comparison) addBuild(b score.Broker, exe string) {
	c.brokers = append(c.brokers, b)
	c.binaries[b] = exe
}

// compare runs rounds in one surrounding until every application has its verdict.
func (c *comparison) compare(t *testing.T, n *network, s surrounding, apps []app.Application) {
	brokers := slices.Clone(c.brokers)
	if len(c.rabbitURLs) > 0 && !s.ownNodes {
		brokers = append(brokers, score.Broker{Name: "RabbitMQ", Role: score.Reference})
	}
	var cells []*score.Cell
	for _, a := range apps {
		cells = append(cells, &score.Cell{
			Application: a.Name,
			RoundsMin:   c.roundsMin,
			Untimed:     !a.IsTimed(),
			Brokers:     brokers,
			Runs:        map[score.Broker]score.Series{},
		})
	}
	for round := 0; ; round++ {
		turns := planRound(round, apps, cells)
		if len(turns) == 0 {
			break
		}
		for _, next := range turns {
			c.take(t, n, s, next)
		}
	}
	fmt.Printf("\n%s\n", score.Table(s.name, cells))
	for _, cell := range cells {
		verdict, reason := cell.Judge()
		if verdict >= score.Worse {
			t.Errorf("%s: %s; repeat with APPS=%[1]s SURROUNDINGS=%[3]s", cell.Application, reason, s.name)
		}
	}
}

// turn is what one broker runs in one round.
type turn struct {
	broker score.Broker
	apps   []app.Application
	cells  []*score.Cell // one for each application
}

// planRound returns the turns that the cells need. Another broker begins in each round.
func planRound(round int, apps []app.Application, cells []*score.Cell) (turns []turn) {
	brokers := cells[0].Brokers
	for offset := range brokers {
		next := turn{broker: brokers[(round+offset)%len(brokers)]}
		for i, cell := range cells {
			if cell.Needs(next.broker) {
				next.apps = append(next.apps, apps[i])
				next.cells = append(next.cells, cell)
			}
		}
		if len(next.apps) > 0 {
			turns = append(turns, next)
		}
	}
	return turns
}

// take runs a turn and records its results. Each turn has a new cluster, so that one placement of leaders does not
// affect all rounds.
func (c *comparison) take(t *testing.T, n *network, s surrounding, next turn) {
	var all results
	t.Run(filepath.Base(next.broker.Name), func(t *testing.T) {
		d := c.deploy(t, n, s, next.broker)
		limit := c.timeLimit
		if next.broker.Role == score.Tested {
			limit *= testedLimitFactor
		}
		if s.lag > 0 {
			limit *= lagLimitFactor
		}
		all = d.run(t, next.apps, func(apps []app.Application) results {
			if s.event == app.Restart {
				return d.runTogether(t, apps, restartLimitFactor*limit)
			}
			return d.runInTurn(t, apps, limit)
		})
		if next.broker.Role == score.Tested { // the releases are watched too, so that all bear the same cost
			d.checkStability(t)
		}
	})
	if all == nil {
		t.Fatalf("%s did not run", next.broker.Name)
	}
	for _, cell := range next.cells {
		cell.Runs[next.broker] = append(cell.Runs[next.broker], all[cell.Application])
	}
}

func (c *comparison) deploy(t *testing.T, n *network, s surrounding, b score.Broker) *deployment {
	if b.Role == score.Reference {
		return attachRabbitMQ(t, n, s, c.rabbitURLs)
	}
	return deployWarren(t, n, s, c.binaries[b])
}
