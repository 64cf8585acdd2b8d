package seeds

// Detecting gives the seeds that detect each fault in test/sim/mutants/testdata. A change of a generator changes
// the schedules, so run make mutants after one. For a fault that survives, this command finds a new seed:
//
//	make mutants FAULTS=NAME SCHEDULES=310
//
// A seed does not determine the order of goroutines, so a fault has several seeds if each detects it only in some runs.
var Detecting = map[string][]int{
	"amqp10-bare-changed":          {4},
	"amqp10-credit-after-failover": {9},
	"amqp10-drain-forgotten":       {80, 244, 66, 83},
	"amqp10-drained-grant-final":   {4},
	"batch-repeated":               {8, 10, 15},
	"binding-not-awaited":          {15},
	"commit-ignores-recall":        {8},
	"commit-lost-after-failover":   {10},
	"dead-letter-doubled":          {23},
	"dead-letter-headers-lost":     {5},
	"dead-letter-lost":             {5},
	"delay-halved":                 {2, 13},
	"delivery-count-reset":         {65},
	"key-blocks-others":            {14},
	"key-forgotten-after-failover": {14, 87},
	"key-released-by-requeue":      {9},
	"lease-unchecked":              {93},
	"link-acks-early":              {6},
	"link-repeats":                 {3},
	"max-length-ignored":           {21},
	"max-length-one-short":         {8},
	"mqtt-forgets-release":         {2},
	"mqtt-no-will-after-crash":     {4},
	"mqtt-older-epoch-stays":       {5, 24, 37},
	"pause-resume-idle":            {24, 219},
	"pause-stale-view":             {118, 219, 352, 498},
	"prefetch-after-failover":      {23},
	"priority-after-failover":      {17},
	"rate-half-counted":            {9},
	"rate-saves-burst":             {9},
	"requeue-at-tail":              {15},
	"segment-no-fsync":             {61},
	"snapshot-no-high-water":       {11},
	"stale-policy":                 {5, 34},
	"stream-repeats-last-id":       {1},
	"stream-snapshot-no-offsets":   {1, 2, 10},
	"stream-trims-one-more":        {10},
	"term-unchecked":               nil, // takes effect in no known schedule
	"ttl-halved":                   {19},
	"ttl-idle-after-failover":      {11},
	"ttl-never":                    {3},
	"two-active-consumers":         {207},
	"wal-no-fsync":                 {13},
}
