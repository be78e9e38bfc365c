"""MariaDB encodes the names of files in a character set of its own, `filename` (pure)."""

import re

_ROWS = {
    0x00C0: "0G0H0I0J0K0L0M0N0O0P0Q0R0S0T0U0V0W0X0Y0Z1G1H1I--1K1L1M1N1O1P1Q1j",
    0x00E0: "0g0h0i0j0k0l0m0n0o0p0q0r0s0t0u0v0w0x0y0z1g1h1i--1k1l1m1n1o1p1q1r",
    0x0100: "1S1s1T1t1U1u1V1v1W1w1X1x1Y1y1Z1z2G2g2H2h2I2i2J2j2K2k2L2l2M2m2N2n",
    0x0120: "2O2o2P2p2Q2q2R2r2S2s2T2t2U2u2V2v--2w2X2x2Y2y2Z2z3g3H3h3I3i3J3j3K",
    0x0140: "3k3L3l3M3m3N3n3O3o3p3Q3q3R3r3S3s3T3t3U3u3V3v3W3w3X3x3Y3y3Z3z4G4g",
    0x0160: "4H4h4I4i4J4j4K4k4L4l4M4m4N4n4O4o4P4p4Q4q4R4r4S4s1R4T4t4U4u4V4v4w",
    0x0180: "gaQfHahaIaiaRfJajaTfUfKakalaZbWfYfMamaJgMgnaSgRgOaoapaqaYgHhraKh",
    0x01A0: "SasaTataUauaVhVavaYhwaxaYayaJiZazaLiMiGbgbHbhbTiIbibjbkbNbnbmb",
    0x01C4: "Ob--obPb--pbQb--qbRbrbSbsbTbtbUbubVbvbWbwbXbxbYbybzbGcgcHchcIcic",
    0x01E4: "JcjcKckcLclcMcmcNcncOcocpcQc--qcRcrcNa--ScscTctcUcucVcvcWcwcXcxc",
    0x0204: "YcycZczcGdgdHdhdIdidJdjdKdkdLdldMdmdNdndOdodPdpdQdqdRdrdRasdTdtd",
    0x0224: "UdudVdvdWdwdXdxdYdydZdzdGegeHeheiejekelemeneOePepePaQereseVi",
    0x0250: "nfofpfqfrfsftfufvfwfxfyfzfgghgigjgkglgmgngogpgqgrgsgtgugvgwgxgyg",
    0x0270: "zgghhhihjhkhlhmhnhohphqhrhshthuhvhwhxhyhzhgihiiijikiliminioipiqi",
    0x0290: "risitiuiviwixiyizigjhjijjjkjljmjnjojpjqjrjsjtjujvjwjxjyjzjgkhkik",
    0x0386: "6G--6H6I6J--7S--7T7U5y6L7W6N6O6P6Q6R7X6T8W6V6W6X6Y6Z8I7H--8Y7K7L",
    0x03A6: "8H7N7O7P7Q7R6g6h6i6j6k6l6m6n6o6p6q6r6s6t6u6v6w6x6y6z7g7h7i7j7k7l",
    0x03C6: "7m7n7o7p7q7r7s7t7u--7w7x7Y7Z8G8h8i8j--8k8L8l8M8m8N8n8O8o8P8p8Q8q",
    0x03E6: "8R8r8S8s8T8t8U8u8V8v8w8x8y8z--9g9h--9i----9j9k9L9M9NS1T1U1V1W1X1",
    0x0406: "Y1Z1G2H2I2J2K2L2M2N2G0H0I0J0K0L0M0N0O0P0Q0R0S0T0U0V0W0X0Y0Z0G1H1",
    0x0426: "I1J1K1L1M1N1O1P1Q1R1g0h0i0j0k0l0m0n0o0p0q0r0s0t0u0v0w0x0y0z0g1h1",
    0x0446: "i1j1k1l1m1n1o1p1q1r1s1t1u1v1w1x1y1z1g2h2i2j2k2l2m2n2O2o2P2p2Q2q2",
    0x0466: "R2r2S2s2T2t2U2u2V2v2W2w2X2x2Y2y2Z2z2G3g3H3h3I3i3J3j3K3k3",
    0x048A: "M3m3N3n3O3o3P3p3Q3q3R3r3S3s3T3t3U3u3V3v3W3w3X3x3Y3y3Z3z3G4g4H4h4",
    0x04AA: "I4i4J4j4K4k4L4l4M4m4N4n4O4o4P4p4Q4q4R4r4S4s4T4U4u4V4v4W4w4X4x4Y4",
    0x04CA: "y4Z4z4G5g5--I5i5J5j5K5k5L5l5M5m5N5n5O5o5P5p5Q5q5R5r5S5s5T5t5U5u5",
    0x04EA: "V5v5W5w5X5x5Y5y5Z5z5G6g6H6h6I6i6------------P6p6Q6q6R6r6S6s6T6t6",
    0x050A: "U6u6V6v6W6w6",
    0x0531: "H7I7J7K7L7M7N7O7P7Q7R7S7T7U7V7W7X7Y7Z7G8H8I8J8K8L8M8N8O8P8Q8R8S8",
    0x0551: "T8U8V8W8X8----------------------h7i7j7k7l7m7n7o7p7q7r7s7t7u7v7w7",
    0x0571: "x7y7z7g8h8i8j8k8l8m8n8o8p8q8r8s8t8u8v8w8x8",
    0x1E00: "GlglHlhlIlilJljlKlklLlllMlmlNlnlOlolPlplQlqlRlrlSlslTltlUlulVlvl",
    0x1E20: "WlwlXlxlYlylZlzlGmgmHmhmImimJmjmKmkmLmlmMmmmNmnmOmomPmpmQmqmRmrm",
    0x1E40: "SmsmTmtmUmumVmvmWmwmXmxmYmymZmzmGngnHnhnIninJnjnKnknLnlnMnmnNnnn",
    0x1E60: "GponPnpnQnqnRnrnSnsnTntnUnunVnvnWnwnXnxnYnynZnznGogoHohoIoioJojo",
    0x1E80: "KokoLoloMomoNonoOoooPopoQoqoRoroSosoTotoUouovowoxoyozogp",
    0x1EA0: "LplpMpmpNpnpOpopPpppQpqpRprpSpspTptpUpupVpvpWpwpXpxpYpypZpzpGqgq",
    0x1EC0: "HqhqIqiqJqjqKqkqLqlqMqmqNqnqOqoqPqpqQqqqRqrqSqsqTqtqUquqVqvqWqwq",
    0x1EE0: "XqxqYqyqZqzqGrgrHrhrIrirJrjrKrkrLrlrMrmrNrnrOrorPrpr",
    0x1F00: "gshsisjskslsmsnsGsHsIsJsKsLsMsNsospsqsrsssts----OsPsQsRsSsTs",
    0x1F20: "yszsgthtitjtktltYsZsGtHtItJtKtLtmtntotptqtrtstttMtNtOtPtQtRtStTt",
    0x1F40: "utvtwtxtytzt----UtVtWtXtYtZt----kulumunuoupuquru--Lu--Nu--Pu--Ru",
    0x1F60: "wuxuyuzugvhvivjvWuXuYuZuGvHvIvJvkvlvmvnvovpvqvrvsvtvuvvvwvxv",
    0x1F80: "gwhwiwjwkwlwmwnwGwHwIwJwKwLwMwNwowpwqwrwswtwuwvwOwPwQwRwSwTwUwVw",
    0x1FA0: "wwxwywzwgxhxixjxWwXwYwZwGxHxIxJxkxlxmxnxox--qxrxKxLxKvLvNx",
    0x1FC2: "sxtxux--wxxxMvNvOvPvTx------yxzxgyhy----kylyYxZxQvRv--------nyoy",
    0x1FE2: "pyqyrysytyuyNyOyUvVvSy----------xyyy----hzizSvTvWvXvYy",
    0x2160: "G9H9I9J9K9L9M9N9O9P9Q9R9S9T9U9V9g9h9i9j9k9l9m9n9o9p9q9r9s9t9u9v9",
    0x24B6: "@A@B@C@D@E@F@G@H@I@J@K@L@M@N@O@P@Q@R@S@T@U@V@W@X@Y@Z@a@b@c@d@e@f",
    0x24D6: "@g@h@i@j@k@l@m@n@o@p@q@r@s@t@u@v@w@x@y@z",
    0xFF21: "A@B@C@D@E@F@G@H@I@J@K@L@M@N@O@P@Q@R@S@T@U@V@W@X@Y@Z@",
    0xFF41: "a@b@c@d@e@f@g@h@i@j@k@l@m@n@o@p@q@r@s@t@u@v@w@x@y@z@",
}
"""Each row has the two-character codes of the letters from a code point on, or -- for one that has none.

They are what `CONVERT(... USING filename)` returns, in MariaDB 10.11 and 11.8 alike.
"""
_CODES = {
    chr(first + place): code
    for first, row in _ROWS.items()
    for place, code in enumerate(re.findall("..", row))
    if code != "--"
}
_ENCODED = re.compile(r"\W", re.ASCII)


def to_filename(text: str) -> str:
    """Return a text in the character set `filename`; a character beyond utf8mb3 becomes a question mark."""
    return _ENCODED.sub(_encoded, text)


def _encoded(found: re.Match[str]) -> str:
    character = found[0] if found[0] <= "\uffff" else "?"
    return "@" + (_CODES.get(character) or f"{ord(character):04x}")
