//go:build browser

package page

import (
	"fmt"
	"testing"
)

const outdated = "Nothing was done, because it would now do more than was shown."

func (s shop) wantMessages(queue string, n int) {
	s.t.Helper()
	s.wantStored(queuePath("/", queue), fmt.Sprintf(`"messages":%d,`, n))
}

func TestPreviewsBind(t *testing.T) {
	s := openShop(t)
	s.pauseUpdates()
	s.put("queues/%2F/target", object{"durable": true})

	for _, c := range []struct {
		queue         string
		prepare       func()
		shown, counts string // for 4 messages, and for 34
		submit        func()
		left          int
	}{
		{"change", func() {
			s.visit("#/queues/%2F/change?tab=settings&open=change")
			s.setArgument("x-max-length", "5")
		}, "None of the present messages", "29 messages would be dropped", s.submit, 5},
		{"policy", func() {
			s.visit("#/policies?open=policy")
			s.set("name", "limit")
			s.set("pattern", "^policy$")
			s.setArgument("max-length", "5")
		}, "None of the present messages", "29 deleted at once", s.submit, 5},
		{"exposed", func() {
			s.put("policies/%2F/lenient", object{"pattern": "^exposed$", "priority": 9, "definition": object{"max-length": 500}})
			s.put("policies/%2F/strict", object{"pattern": "^exposed$", "definition": object{"max-length": 5}})
			s.visit("#/policies?vhost=%2F")
			s.clickInRow("lenient", "Delete")
		}, "None of the present messages", "29 deleted at once", s.answer, 5},
		{"import", func() {
			s.visit("#/definitions")
			s.chooseFile(`{"policies": [{"name": "imported", "pattern": "^import$", "definition": {"max-length": 5}}]}`)
		}, "None of the present messages", "29 deleted at once", s.submit, 5},
		{"purge", func() {
			s.visit("#/queues/%2F/purge")
			s.click("Purge queue")
		}, "4 ready messages will be", "34 ready messages will be", s.answer, 0},
		{"move", func() {
			s.visit("#/queues/%2F/move?from=1&open=move-all")
			s.set("name", "target")
		}, "4 messages would move", "34 messages would move", s.submit, 0},
		{"matches", func() {
			s.visit("#/queues/%2F/matches?from=1&search=matches")
			s.click("Delete all matches (4 or more)")
		}, "4 messages would be deleted", "34 messages would be deleted", s.answer, 0},
	} {
		fillQueue(t, s.node, "/", c.queue, 4)
		s.wantMessages(c.queue, 4)
		c.prepare()
		s.waitForText(c.shown)

		publishMessages(t, s.node, c.queue, 30)
		s.wantMessages(c.queue, 34)
		c.submit()
		s.waitForText(outdated)
		s.waitForText(c.counts)
		s.wantMessages(c.queue, 34)
		s.captureState("outdated-" + c.queue)

		c.submit()
		s.wantMessages(c.queue, c.left)
	}
}

func TestNothingIsSubmittedWhileLoading(t *testing.T) { asEveryRole(t, shop.checkLoading) }

func (s shop) checkLoading(bool) {
	s.everyView(func(address string) {
		for i := range s.each("main .tools:not(form) input[type=search]", "''") {
			release := s.holdRequests()
			s.withElement(fmt.Sprintf("document.querySelectorAll('main input[type=search]')[%d]", i), "x.value = 'm'; x.dispatchEvent(new Event('input'))")
			if enabled := s.each(".does button:enabled, form > .buttons button:not([type]):enabled", "x.innerText"); len(enabled) > 0 {
				s.t.Errorf("%s offers %q while it searches", address, enabled)
			}
			s.wantNoText("matches", "found in")
			release()
			s.visit(address)
		}
	})

	s.visit("#/queues/shop/orders?tab=settings&open=change")
	s.setArgument("x-max-length", "1")
	s.runScript(openForm + ".requestSubmit()")
	s.waitForText("2 messages would be dropped")
	s.wantStored("queues/shop/orders", `"messages":3,`, `"arguments":{}`)
}
