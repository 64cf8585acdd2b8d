//go:build browser

package page

import (
	"strconv"
	"strings"
	"testing"
)

// chooseFile puts a file with a text into the import's form.
func (b *browser) chooseFile(text string) {
	b.t.Helper()
	b.withElement(query("input[type=file]"), "const d = new DataTransfer(); d.items.add(new File(["+strconv.Quote(text)+"], 'file.json')); x.files = d.files; x.dispatchEvent(new Event('change'))")
}

func TestImportsHaveAPlan(t *testing.T) {
	s := openShop(t)
	s.everyView(func(address string) {
		if len(s.each("input[type=file]", "''")) > 0 && !strings.HasPrefix(address, "#/definitions") {
			t.Errorf("%s takes a file, and has no test of its plan", address)
		}
	})

	s.visit("#/definitions?export=shop")
	s.waitForText("contains the passwords of these links in plain text: feed.")

	s.chooseFile(`{"name": "app", "dependencies": {}}`)
	s.waitForText("this is not a definitions file")
	s.waitUntil(query("form > .buttons button.main:disabled"))

	s.chooseFile(strings.ReplaceAll(s.get("definitions/shop"), `"original_vhost_name":"shop"`, `"original_vhost_name":"copy"`))
	s.waitForText("queue 'orders' in vhost 'copy'")
	s.submit()
	s.waitForText("Imported file.json.")
	s.wantStored("operator-policies/copy", "cap")
	s.wantStored("queues/%2F", "[]")

	// The plan binds.
	const eve = `"users": [{"name": "eve", "tags": ["management"]}], "permissions": [{"user": "eve", "vhost": "shop", "configure": "", "write": "^orders$", "read": ""}]`
	s.chooseFile(`{` + eve + `, "queues": [{"name": "orders", "vhost": "shop", "arguments": {"x-max-length": 2}}, {"name": "new", "vhost": "shop"}]}`)
	s.waitForText("queue 'orders' in vhost 'shop' differs from the file")
	s.waitForText("To change the skipped queues, import the file with “Also change")
	s.waitUntil("!document.querySelector('form').innerText.includes('--update')")
	apiRequest(t, s.node, "DELETE", "permissions/shop/eve", nil)
	s.submit()
	s.waitForText(outdated)
	s.waitForText("permissions of user 'eve' in vhost 'shop'")
	s.captureState("import-plan")
	s.submit()
	s.waitForText("Skipped (1)")
	s.captureState("import-result")

	s.clickSelector("[name=update]")
	s.waitForText("orders (shop): 1 message would be dropped.")

	s.chooseFile(`{"users": [{"name": "guest", "password": "rotated"}]}`)
	s.waitForText("and ends your session.")
	s.submit()
	s.waitForText("The import has succeeded. It has changed your own user")
}
