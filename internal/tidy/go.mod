module warren/internal/tidy

go 1.26.0

require golang.org/x/tools v0.49.0

require (
	github.com/google/go-cmp v0.7.0 // indirect
	golang.org/x/mod v0.41.0 // indirect
	golang.org/x/sync v0.23.0 // indirect
)
