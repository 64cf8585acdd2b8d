package report

import (
	"os"
	"testing"
)

func TestOpenFilesAreCounted(t *testing.T) {
	before, _ := openFiles()
	const more = 200
	for range more {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
	}
	if now, _ := openFiles(); before == 0 || now < before+more/2 { // earlier tests may still be closing files
		t.Errorf("open files = %d, and after opening %d more = %d", before, more, now)
	}
}
