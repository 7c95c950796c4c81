"""Names of users, and the other ways in which their owners type them."""

SPELLINGS = {
    "น้ำ": ("\u0e19\u0e49\u0e4d\u0e32", "\u0e19\u0e4d\u0e49\u0e32"),
    "แดง": ("\u0e40\u0e40\u0e14\u0e07",),
    "ຄຳໝາຍ": ("\u0e84\u0eb3\u0eab\u0ea1\u0eb2\u0e8d",),
    "Արևիկ": ("արևիկ", "ԱՐԵՎԻԿ", "ԱՐԵՒԻԿ", "Արեվիկ"),
    "İpek": ("ipek", "İPEK", "Ipek", "I\u0307pek"),
    "Işıl": ("ışıl", "IŞIL", "işil"),
    "ALİ-RIZA": ("Ali-Rıza", "ali-rıza"),
    "Ștefan": ("ștefan", "ȘTEFAN", "\u015etefan", "S\u0326tefan"),
    "Ionu\u0163": ("Ionuț", "IONUȚ"),
}
TWINS = [("i\u0307pek", "ipek"), ("\u0219tefan", "\u015ftefan"), ("\u0131lk", "ilk")]
"""Pairs of stored names that have one folded key. A pool may have both from 0.4.0, or from machines that were apart."""
