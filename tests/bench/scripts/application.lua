-- The application behind every recipe. It reads the whole request, and responds with the same order in the form
-- that the recipe's protocol needs.

local function frame(flags, payload)
  return string.char(flags, 0, 0, math.floor(#payload / 256), #payload % 256) .. payload
end

ngx.req.read_body()

local path, response = ngx.var.uri, ORDER
if path == "/graphql" then
  response = '{"data":{"placeOrder":' .. ORDER .. '}}'
elseif path == "/mcp" then
  response = '{"jsonrpc":"2.0","id":7,"result":{"content":[],"structuredContent":' .. ORDER .. '}}'
elseif path == "/a2a" then
  response = '{"jsonrpc":"2.0","id":7,"result":{"message":{"parts":[{"data":' .. ORDER .. '}]}}}'
elseif ngx.var.content_type == "application/grpc-web+proto" then
  -- A message whose field 1 is the order, and the trailers.
  local message = string.char(10, 128 + #ORDER % 128, math.floor(#ORDER / 128)) .. ORDER
  response = frame(0, message) .. frame(128, "grpc-status: 0\r\n")
  ngx.header.content_type = ngx.var.content_type
end

ngx.header["Idempotency-Receipt"] = ngx.var.http_idempotency_receipt
ngx.header.content_length = #response
ngx.print(response)
