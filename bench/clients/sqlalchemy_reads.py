"""This client runs SQLAlchemy's transactions of five reads; `bench.drivers` starts it."""

import sys

import sqlalchemy
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Entity(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str]


MODELS = [type(f"Entity{number}", (Entity,), {"__tablename__": f"entity_{number}"}) for number in range(5)]
host, port, user, password, database, count = sys.argv[1:]
engine = sqlalchemy.create_engine(
    f"mysql+pymysql://{user}:{password}@{host}:{port}/{database}", connect_args={"ssl_disabled": True}
)
for key in range(1, int(count) + 1):
    with Session(engine) as session, session.begin():
        for model in MODELS:
            session.get_one(model, key)
