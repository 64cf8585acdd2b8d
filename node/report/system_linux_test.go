package report

import (
	"os"
	"testing"
)

func TestOpenFilesAreCounted(t *testing.T) {
	before, _ := openFiles()
	const extraFiles = 200
	for range extraFiles {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
	}
	if after, _ := openFiles(); before == 0 || after < before+extraFiles/2 { // earlier tests may still be closing files
		t.Errorf("open files = %d, and after opening %d more = %d", before, extraFiles, after)
	}
}
