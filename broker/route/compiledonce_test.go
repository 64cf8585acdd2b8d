package route

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"warren/fsm/meta"
)

func TestConcurrentPublishesShareOneRouter(t *testing.T) {
	var cache routerCache
	for i := range 2000 {
		x := &meta.Exchange{Name: fmt.Sprint(i), Type: "topic"}
		var routers [8]*router
		var publishers sync.WaitGroup
		for p := range routers {
			publishers.Go(func() { routers[p], _ = cache.get(x) })
		}
		publishers.Wait()
		if n := len(slices.Compact(routers[:])); n != 1 {
			t.Fatalf("the exchange was compiled %d times", n)
		}
	}
}
