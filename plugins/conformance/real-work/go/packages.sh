go get golang.org/x/text@v0.45.0
go mod tidy
