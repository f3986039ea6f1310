"""Prints a token made by PyJWT, good for ten minutes.

usage: python3 mint.py KEY ALGORITHM

KEY is a private key in PEM, or for HS256 a JWK.
"""

import json
import sys
import time

import jwt


def main(file, algorithm):
    with open(file) as opened:
        key = opened.read()
    if algorithm.startswith("HS"):
        key = jwt.PyJWK(json.loads(key), algorithm)
    else:
        key = jwt.Key.load(key, algorithm)
    now = int(time.time())
    claims = {
        "sub": "anna",
        "iat": now,
        "exp": now + 600,
        "halley": {"subscribe": ["/rooms/**"], "publish": ["/rooms/1"]},
    }
    print(jwt.encode(claims, key, algorithm))


main(*sys.argv[1:])
