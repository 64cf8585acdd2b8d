package stomp_test

import (
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/spool"
	"warren/frontend/stomp"
	"warren/internal/budget"
	"warren/internal/simtime"
)

// txAccountBytes is the limit of the memory account for transactions.
const txAccountBytes = 1 << 20

// connectWithTxAccount connects to a fake broker, and returns the memory account for its transactions.
func connectWithTxAccount(t *testing.T) (*client, *budget.Account) {
	b := budget.New(0)
	b.Override(budget.Transactions, txAccountBytes)
	s := spool.New(filepath.Join(t.TempDir(), "spool"), b.Account(budget.Deliveries), slog.New(slog.DiscardHandler))
	nc := frontendtest.Pipe(t, frontendtest.New(), frontend.Config{Budget: b, Spool: s}, stomp.New(stomp.Config{}))
	return testCluster{t: t}.newClient(nc).login(), b.Account(budget.Transactions)
}

func TestManySmallTransactionsUseBoundedMemory(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, account := connectWithTxAccount(t)
		for i := range 400 {
			name := "transaction:" + strconv.Itoa(i)
			c.sendWithReceipt("BEGIN", "", name)
			c.send("SEND", strings.Repeat("x", 14_000), "destination:/queue/q", name)
		}
		if synctest.Wait(); account.Used() > 2*txAccountBytes {
			t.Errorf("one connection keeps %d bytes in memory, want at most twice the account's limit", account.Used())
		}
		c.Close()
		synctest.Wait()
		checkEqual(t, "bytes after the disconnect", account.Used(), 0)
	})
}

func TestTransactionMetadataIsLimited(t *testing.T) {
	const textBytes = 32 << 10
	for name, encode := range map[string]func(text string) string{
		"names": func(text string) string { return encodeFrame("BEGIN", "", "transaction:"+text) },
		"receipts": func(text string) string {
			return encodeFrame("SEND", "", "destination:/queue/q", "transaction:t", "receipt:"+text)
		},
		"declarations": func(text string) string {
			return encodeFrame("SEND", "", "destination:/queue/q", "transaction:t", "x-note:"+text)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				c, _ := connectWithTxAccount(t)
				c.sendWithReceipt("BEGIN", "", "transaction:t")
				var frames []byte
				for i := range txAccountBytes / textBytes * 3 / 4 { // one connection may use only half of the account
					frames = append(frames, encode(strconv.Itoa(i)+strings.Repeat("x", textBytes))...)
				}
				go func() { _, _ = c.Write(frames) }() // the server may stop reading
				c.expectError("precondition_failed", "no memory for more open transactions")
			})
		})
	}
}

func TestEndedTransactionReleasesMetadata(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, account := connectWithTxAccount(t)
		name := "transaction:" + strings.Repeat("x", txAccountBytes/32)
		for range 64 {
			for _, end := range []string{"COMMIT", "ABORT"} {
				c.sendWithReceipt("BEGIN", "", name)
				c.sendWithReceipt(end, "", name)
			}
		}
		synctest.Wait()
		checkEqual(t, "reserved bytes", account.Used(), 0)
	})
}
