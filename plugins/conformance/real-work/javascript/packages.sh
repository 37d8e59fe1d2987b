npm install jose@6 d3-dsv@3
