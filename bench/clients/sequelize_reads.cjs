// This client runs Sequelize's transactions of five reads; `bench.drivers` starts it.
const { DataTypes, Sequelize } = require("sequelize");

const [host, port, user, password, database, count, isolationLevel] = process.argv.slice(2);
const sequelize = new Sequelize(database, user, password, { dialect: "mysql", host, port, logging: false });
const models = [0, 1, 2, 3, 4].map((number) =>
  sequelize.define(`entity_${number}`, { name: DataTypes.STRING }, { freezeTableName: true, timestamps: false }),
);

async function main() {
  for (let key = 1; key <= Number(count); key++) {
    await sequelize.transaction(isolationLevel ? { isolationLevel } : {}, async (transaction) => {
      for (const model of models) await model.findByPk(key, { transaction, rejectOnEmpty: true });
    });
  }
  await sequelize.close();
}

main();
