go get golang.org/x/text@v0.40.0
go mod tidy
