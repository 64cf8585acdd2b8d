module warren/warrentest

go 1.27.0
