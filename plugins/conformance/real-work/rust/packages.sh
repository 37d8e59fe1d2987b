cargo add csv@1
