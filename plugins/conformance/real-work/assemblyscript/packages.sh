npm install as-base64@0.2.0
