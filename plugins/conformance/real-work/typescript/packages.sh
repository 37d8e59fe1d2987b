npm install jose@6 fast-xml-parser@5
